// Package hedge sends a second request for a GET whose response is late, and uses the response that
// arrives first. An object store answers a small share of its requests many times slower than the
// rest, and a second request is unlikely to be slow as well.
//
// A GET is late when it has waited longer than 97 % of the recent GETs did, and at least a quarter
// longer than their median. Only the wait for the beginning of the response counts. At most one GET
// in 25 is repeated, so a store that is slow for everyone gets little additional load.
package hedge

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/objstore"
)

// Wrap returns a store that repeats the late GETs of s, except while overloaded returns true. The
// store passes all other calls through.
func Wrap(s objstore.Store, overloaded func() bool) objstore.Store {
	return &store{Store: s, overloaded: overloaded}
}

type store struct {
	objstore.Store
	overloaded func() bool
	policy     policy
}

// Unwrap returns the store that s wraps.
func (s *store) Unwrap() objstore.Store { return s.Store }

// GetRange makes the first request on the caller's goroutine. If that request fails, GetRange
// cancels the second one and returns the error, so a repeated GET never takes longer than a single
// one.
func (s *store) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	began := time.Now()
	firstCtx, cancelFirst := context.WithCancel(ctx)
	secondCtx, cancelSecond := context.WithCancel(ctx)
	var decided atomic.Bool               // the request that sets it provides the result
	second := make(chan io.ReadCloser, 1) // receives nil unless the second request has won
	timer := time.AfterFunc(s.policy.delay(), func() {
		var won io.ReadCloser
		defer func() { second <- won }()
		if s.overloaded() || !s.policy.spend() {
			return
		}
		switch r, err := s.Store.GetRange(secondCtx, key, off, n); {
		case err != nil:
		case decided.CompareAndSwap(false, true):
			won = r
			cancelFirst()
		default:
			_ = r.Close()
		}
	})
	r, err := s.Store.GetRange(firstCtx, key, off, n)
	if !decided.CompareAndSwap(false, true) {
		if err == nil {
			_ = r.Close()
		}
		s.policy.observe(time.Since(began))
		return &body{<-second, cancelSecond}, nil
	}
	cancelSecond()
	if !timer.Stop() {
		<-second
	}
	if err != nil {
		cancelFirst()
		return nil, err
	}
	s.policy.observe(time.Since(began))
	return &body{r, cancelFirst}, nil
}

// body releases the context of its request when it is closed.
type body struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (b *body) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
