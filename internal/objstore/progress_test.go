package objstore_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// pacedStore transfers a number of bytes in each second.
type pacedStore struct {
	objstore.Store
	perSecond int
	response  time.Duration // the delay after the last byte of a Put
	cutAfter  int           // if it is not 0, a download breaks in this second
}

func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s pacedStore) Put(ctx context.Context, _ string, body objstore.Body, _ objstore.PutOptions) (objstore.PutResult, error) {
	r, buf := body.Reader(), make([]byte, s.perSecond)
	for {
		if _, err := r.Read(buf); err == io.EOF {
			return objstore.PutResult{}, wait(ctx, s.response)
		}
		if err := wait(ctx, time.Second); err != nil {
			return objstore.PutResult{}, err
		}
	}
}

func (s pacedStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	r, err := s.Store.GetRange(ctx, key, off, n)
	return &pacedBody{ReadCloser: r, s: s, ctx: ctx}, err
}

type pacedBody struct {
	io.ReadCloser
	s     pacedStore
	ctx   context.Context
	reads int
}

func (b *pacedBody) Read(p []byte) (int, error) {
	if err := wait(b.ctx, time.Second); err != nil {
		return 0, err
	}
	b.reads++
	if b.reads == b.s.cutAfter {
		return 0, objstore.ErrShort
	}
	return b.ReadCloser.Read(p[:min(len(p), b.s.perSecond)])
}

// A slow transfer needs one request however long it takes, and one that gets a byte now and then
// fails soon.
func TestOnlyStalledTransfersFail(t *testing.T) {
	const size = 4 << 20
	for name, c := range map[string]struct {
		op       string
		store    pacedStore
		requests int // of a GET; 0 for any number
		fails    bool
	}{
		"a slow PUT":                   {op: "put", store: pacedStore{perSecond: 4 << 10}},
		"a PUT in the send buffer":     {op: "put", store: pacedStore{perSecond: size, response: 50 * time.Second}},
		"a PUT without a response":     {op: "put", store: pacedStore{perSecond: size, response: time.Hour}, fails: true},
		"a dripping PUT":               {op: "put", store: pacedStore{perSecond: 1}, fails: true},
		"a slow GET":                   {op: "get", store: pacedStore{perSecond: 4 << 10}, requests: 1},
		"a slow GET that often breaks": {op: "get", store: pacedStore{perSecond: 4 << 10, cutAfter: 100}},
		"a dripping GET":               {op: "get", store: pacedStore{perSecond: 1}, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bare := sim.New(sim.Options{})
				put(t, bare, "k", make([]byte, size))
				c.store.Store = bare
				s := objstore.Decorate(c.store, objstore.Options{})

				began := time.Now()
				var err error
				if c.op == "put" {
					_, err = s.Put(t.Context(), "k", objstore.BytesBody(make([]byte, size)), objstore.PutOptions{})
				} else {
					err = objstore.Verify(t.Context(), s, "k", objstore.BytesBody(make([]byte, size)), objstore.Features{}, true)
				}

				took := time.Since(began)
				switch {
				case !c.fails && err != nil:
					t.Errorf("after %v: %v", took, err)
				case c.fails && (!errors.Is(err, objstore.ErrTransient) || took > 4*time.Minute):
					t.Errorf("after %v, the result is %v", took, err)
				case c.requests > 0 && bare.Count("get") != c.requests:
					t.Errorf("%d requests", bare.Count("get"))
				}
			})
		})
	}
}
