package silent

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/objstore"
)

// A count of the pinned bytes reads the whole store. Every mount would repeat that work, so a store
// beyond one of these limits is left to `tierfs gc`.
const (
	maxCountedVolumes = 12
	maxCountRequests  = 400
	maxCountBytes     = 1 << 20 // of objects and of listed keys
)

var errTooLarge = errors.New("the store is too large for a mount to count")

// count returns the usage of all volumes. It may fail with errTooLarge.
func count(ctx context.Context, o catalog.Options, volumes int) (map[string]catalog.Usage, error) {
	if volumes > maxCountedVolumes {
		return nil, errTooLarge
	}
	o.Store = &limitedStore{Store: o.Store}
	c, err := catalog.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	return c.Usage(ctx)
}

// limitedStore fails the reads beyond the limits of a count.
type limitedStore struct {
	objstore.Store
	requests, bytes atomic.Int64
}

// Unwrap implements storevalue.Wrapper.
func (s *limitedStore) Unwrap() objstore.Store { return s.Store }

// admit counts a request, and reports whether it is within the limits.
func (s *limitedStore) admit(bytes int64) bool {
	requests := s.requests.Add(1)
	bytes = s.bytes.Add(bytes)
	return requests <= maxCountRequests && bytes <= maxCountBytes
}

func (s *limitedStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if !s.admit(n) {
		return nil, errTooLarge
	}
	return s.Store.GetRange(ctx, key, off, n)
}

func (s *limitedStore) Head(ctx context.Context, key string) (objstore.Info, error) {
	if !s.admit(0) {
		return objstore.Info{}, errTooLarge
	}
	return s.Store.Head(ctx, key)
}

func (s *limitedStore) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	if !s.admit(0) {
		return objstore.Page{}, errTooLarge
	}
	page, err := s.Store.List(ctx, prefix, after)
	for _, o := range page.Objects {
		s.bytes.Add(int64(len(o.Key)))
	}
	return page, err
}
