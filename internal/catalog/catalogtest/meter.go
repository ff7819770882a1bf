package catalogtest

import (
	"context"
	"io"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Meter counts the reads from a store: their number, the keys that they list, and the bytes that they get.
type Meter struct {
	objstore.Store
	Requests, Keys, Bytes atomic.Int64
}

// GetRange implements objstore.Store.
func (m *Meter) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	m.Requests.Add(1)
	m.Bytes.Add(n)
	return m.Store.GetRange(ctx, key, off, n)
}

// Head implements objstore.Store.
func (m *Meter) Head(ctx context.Context, key string) (objstore.Info, error) {
	m.Requests.Add(1)
	return m.Store.Head(ctx, key)
}

// List implements objstore.Store.
func (m *Meter) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	page, err := m.Store.List(ctx, prefix, after, opts)
	m.Requests.Add(1)
	m.Keys.Add(int64(len(page.Objects)))
	return page, err
}
