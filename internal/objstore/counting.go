package objstore

import (
	"context"
	"io"
	"sync/atomic"
)

// Counting counts the requests that it passes on. It is safe for concurrent use.
type Counting struct {
	Store
	MaxRequests int64 // 0 means no limit
	MaxBytes    int64 // of requested ranges and of listed keys; 0 means no limit
	Exceeded    error // the result of each request beyond a limit; required with a limit

	requests, bytes atomic.Int64
}

// Requests returns the number of requests so far, including those that failed.
func (s *Counting) Requests() int { return int(s.requests.Load()) }

// admit counts a request for n bytes, and reports whether it is within the limits.
func (s *Counting) admit(n int64) bool {
	requests := s.requests.Add(1)
	bytes := s.bytes.Add(n)

	tooMany := s.MaxRequests > 0 && requests > s.MaxRequests
	tooLarge := s.MaxBytes > 0 && bytes > s.MaxBytes
	return !tooMany && !tooLarge
}

// Put implements [Counting].
func (s *Counting) Put(ctx context.Context, key string, body Body, opts PutOptions) (PutResult, error) {
	if !s.admit(0) {
		return PutResult{}, s.Exceeded
	}
	return s.Store.Put(ctx, key, body, opts)
}

// GetRange implements [Counting].
func (s *Counting) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if !s.admit(n) {
		return nil, s.Exceeded
	}
	return s.Store.GetRange(ctx, key, off, n)
}

// Head implements [Counting].
func (s *Counting) Head(ctx context.Context, key string) (Info, error) {
	if !s.admit(0) {
		return Info{}, s.Exceeded
	}
	return s.Store.Head(ctx, key)
}

// Delete implements [Counting].
func (s *Counting) Delete(ctx context.Context, keys ...string) error {
	if !s.admit(0) {
		return s.Exceeded
	}
	return s.Store.Delete(ctx, keys...)
}

// List implements [Counting].
func (s *Counting) List(ctx context.Context, prefix, after string, opts ListOptions) (Page, error) {
	if !s.admit(0) {
		return Page{}, s.Exceeded
	}

	page, err := s.Store.List(ctx, prefix, after, opts)
	for _, o := range page.Objects {
		s.bytes.Add(int64(len(o.Key)))
	}
	return page, err
}
