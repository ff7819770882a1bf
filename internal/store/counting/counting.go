// Package counting counts the requests of one job to a store, and can limit them.
package counting

import (
	"context"
	"io"
	"sync/atomic"

	"github.com/tierfs/tierfs/objstore"
)

// Store counts the requests that it passes on. It is safe for concurrent use.
type Store struct {
	objstore.Store
	MaxRequests int64 // 0 means no limit
	MaxBytes    int64 // of requested ranges and of listed keys; 0 means no limit
	Exceeded    error // the result of each request beyond a limit; required with a limit

	requests, bytes atomic.Int64
}

// Requests returns the number of requests so far, including those that failed.
func (s *Store) Requests() int { return int(s.requests.Load()) }

// admit counts a request for n bytes, and reports whether it is within the limits.
func (s *Store) admit(n int64) bool {
	requests := s.requests.Add(1)
	bytes := s.bytes.Add(n)

	tooMany := s.MaxRequests > 0 && requests > s.MaxRequests
	tooLarge := s.MaxBytes > 0 && bytes > s.MaxBytes
	return !tooMany && !tooLarge
}

// Put implements [objstore.Store].
func (s *Store) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if !s.admit(0) {
		return objstore.PutResult{}, s.Exceeded
	}
	return s.Store.Put(ctx, key, body, opts)
}

// GetRange implements [objstore.Store].
func (s *Store) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if !s.admit(n) {
		return nil, s.Exceeded
	}
	return s.Store.GetRange(ctx, key, off, n)
}

// Head implements [objstore.Store].
func (s *Store) Head(ctx context.Context, key string) (objstore.Info, error) {
	if !s.admit(0) {
		return objstore.Info{}, s.Exceeded
	}
	return s.Store.Head(ctx, key)
}

// Delete implements [objstore.Store].
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	if !s.admit(0) {
		return s.Exceeded
	}
	return s.Store.Delete(ctx, keys...)
}

// List implements [objstore.Store].
func (s *Store) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	if !s.admit(0) {
		return objstore.Page{}, s.Exceeded
	}

	page, err := s.Store.List(ctx, prefix, after, opts)
	for _, o := range page.Objects {
		s.bytes.Add(int64(len(o.Key)))
	}
	return page, err
}
