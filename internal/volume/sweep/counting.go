package sweep

import (
	"context"

	"github.com/tierfs/tierfs/objstore"
)

// countingStore counts the requests to a store.
type countingStore struct {
	objstore.Store
	n *int
}

// Unwrap implements storevalue.Wrapper.
func (c *countingStore) Unwrap() objstore.Store { return c.Store }

func (c *countingStore) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) error {
	*c.n++
	return c.Store.Put(ctx, key, body, opts)
}

func (c *countingStore) Head(ctx context.Context, key string) (objstore.Info, error) {
	*c.n++
	return c.Store.Head(ctx, key)
}

func (c *countingStore) Delete(ctx context.Context, keys ...string) error {
	*c.n++
	return c.Store.Delete(ctx, keys...)
}

func (c *countingStore) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	*c.n++
	return c.Store.List(ctx, prefix, after)
}
