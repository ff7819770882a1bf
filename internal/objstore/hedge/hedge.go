// Package hedge hides the bad luck of single requests. A healthy store answers a small share of
// its requests late, throttles a few at random, and stalls in the middle of some bodies. A second
// request is unlikely to fail in the same way.
//
//   - A GET is late when it has waited for its response longer than 97 % of the recent GETs did, and
//     at least a quarter longer than their median. It is sent again, and the first response is used.
//   - A GET that is throttled without a Retry-After is sent again at once, so that one stray 503
//     causes no backoff and does not lower the number of concurrent requests.
//   - A body that stalls is closed, and resumed from its current position (body.go).
//   - So is a body that crawls beside its peers (peers.go). A crawling PUT begins again (put.go).
//     Canceling a request closes its connection, so the replacement gets another one.
//
// At most one GET in 25 is sent again, so a store that is slow for everyone gets little additional
// load. A resumed body replaces its request, and does not count.
package hedge

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Wrap returns a store that repeats the late and throttled GETs of s, except while overloaded returns
// true, and resumes their stalled bodies. The store passes all other calls through.
func Wrap(s objstore.Store, overloaded func() bool) objstore.Store {
	return &store{Store: s, overloaded: overloaded, policy: newPolicy(), peers: newGetPeers()}
}

type store struct {
	objstore.Store
	overloaded func() bool
	policy     *policy
	peers      *peers
}

// byteRange is what a GET requests.
type byteRange struct {
	key    string
	off, n int64
}

// reply is the body of one request, with the function that ends that request.
type reply struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (r reply) Close() error {
	defer r.cancel()
	return r.ReadCloser.Close()
}

// GetRange implements [objstore.Store].
func (s *store) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	want := byteRange{key, off, n}
	measured := s.peers.begin()
	r, err := s.get(ctx, want)
	if err != nil {
		return nil, err
	}
	return newBody(ctx, s, want, r, measured), nil
}

// get sends a GET, and repeats it once if the store has throttled it at random.
func (s *store) get(ctx context.Context, want byteRange) (reply, error) {
	r, err := s.race(ctx, want)

	mayBeStray := errors.Is(err, objstore.ErrThrottled) && objstore.RetryAfter(err) == 0
	if mayBeStray && s.mayRepeat(urgent) {
		return s.race(ctx, want)
	}
	return r, err
}

// race makes the first request on the caller's goroutine, and a second one if the response is late.
// If the first request fails, race cancels the second one and returns the error, so a repeated GET
// never takes longer than a single one.
func (s *store) race(ctx context.Context, want byteRange) (reply, error) {
	began := time.Now()
	firstCtx, cancelFirst := context.WithCancel(ctx)
	secondCtx, cancelSecond := context.WithCancel(ctx)
	var decided atomic.Bool               // the request that sets it provides the result
	second := make(chan io.ReadCloser, 1) // receives nil unless the second request has won

	late := s.policy.delay()
	timer := time.AfterFunc(late, func() {
		var won io.ReadCloser
		defer func() { second <- won }()
		if !s.awaitCredit(secondCtx, late) {
			return
		}
		switch r, err := s.Store.GetRange(secondCtx, want.key, want.off, want.n); {
		case err != nil:
		case decided.CompareAndSwap(false, true):
			won = r
			cancelFirst()
		default:
			_ = r.Close()
		}
	})

	r, err := s.Store.GetRange(firstCtx, want.key, want.off, want.n)
	if !decided.CompareAndSwap(false, true) {
		if err == nil {
			_ = r.Close()
		}
		s.policy.observe(time.Since(began))
		return reply{<-second, cancelSecond}, nil
	}

	cancelSecond()
	if !timer.Stop() {
		<-second
	}
	if err != nil {
		cancelFirst()
		return reply{}, err
	}
	s.policy.observe(time.Since(began))
	return reply{r, cancelFirst}, nil
}

// awaitCredit reports whether a GET that has waited for the time late may be repeated. If only the
// reserve of the credit is left, the GET first has to wait as long again.
func (s *store) awaitCredit(ctx context.Context, late time.Duration) bool {
	if s.mayRepeat(ordinary) {
		return true
	}
	select {
	case <-time.After(late):
		return s.mayRepeat(urgent)
	case <-ctx.Done():
		return false
	}
}

// mayRepeat reports whether a GET may be sent again, and if so charges for it.
func (s *store) mayRepeat(n need) bool { return !s.overloaded() && s.policy.spend(n) }
