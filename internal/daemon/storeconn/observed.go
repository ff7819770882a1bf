package storeconn

import (
	"context"
	"io"
	"time"

	"github.com/tierfs/tierfs/internal/daemon/lifecyclewatch"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/upload/flow"
)

// observed reports the outcome of each call to a store, and the lifecycle rules that it announces.
type observed struct {
	objstore.Store
	report    func(error)
	lifecycle *lifecyclewatch.Tracker
	puts      *flow.Requests
}

func (o *observed) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	began := time.Now()
	result, err := o.Store.Put(ctx, key, body, opts)
	if err == nil {
		o.puts.Observe(body.Size, time.Since(began))
	}
	o.lifecycle.Observe(key, result.Expiration)
	o.report(err)
	return result, err
}

func (o *observed) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	r, err := o.Store.GetRange(ctx, key, off, n)
	o.report(err)
	return r, err
}

func (o *observed) Head(ctx context.Context, key string) (objstore.Info, error) {
	info, err := o.Store.Head(ctx, key)
	o.lifecycle.Observe(key, info.Expiration)
	o.report(err)
	return info, err
}

func (o *observed) Delete(ctx context.Context, keys ...string) error {
	err := o.Store.Delete(ctx, keys...)
	o.report(err)
	return err
}

func (o *observed) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	page, err := o.Store.List(ctx, prefix, after, opts)
	o.report(err)
	return page, err
}
