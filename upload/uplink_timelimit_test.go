package upload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/flow"
	"github.com/tierfs/tierfs/upload/loop"
)

// proxy cuts each PUT of a segment after the time that limit returns.
type proxy struct {
	objstore.Store
	limit func() time.Duration
}

func (p proxy) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if !strings.HasSuffix(key, ".log") {
		return p.Store.Put(ctx, key, body, opts)
	}
	limited, cancel := context.WithTimeoutCause(ctx, p.limit(), fmt.Errorf("%w: connection reset", objstore.ErrTransient))
	defer cancel()
	return p.Store.Put(limited, key, body, opts)
}

func behindProxy(s objstore.Store, n *network, limit func() time.Duration) *bucket.Bucket {
	return bucket.Plain(objstore.WithRetry(proxy{networkStore{s, n}, limit}, objstore.RetryOptions{Patience: StoreRetryTimeout}))
}

// cutFirst returns a limit for only the first requests.
func cutFirst(requests int32, after time.Duration) func() time.Duration {
	var seen atomic.Int32
	return func() time.Duration {
		if seen.Add(1) > requests {
			return time.Hour
		}
		return after
	}
}

type sink struct{ objstore.Store }

func (sink) Put(context.Context, string, objstore.Body, objstore.PutOptions) (objstore.PutResult, error) {
	return objstore.PutResult{}, nil
}

// putAll stores segments of 1 GiB, and returns how long that took.
func putAll(t *testing.T, store objstore.Store, segments int) time.Duration {
	l, began := runUplink(t), time.Now()
	put := func() error {
		s := mustJoin(t.Context(), t, l)
		defer s.leave()
		return storetest.ErrOf(scheduledStore{store, s, &activity{}}.Put(t.Context(), "0.log", objstore.Body{R: s, Size: s.size}, objstore.PutOptions{}))
	}

	var all sync.WaitGroup
	for range segments {
		all.Go(func() {
			for range 5 {
				if put() == nil {
					return
				}
			}
			t.Error("a segment is not stored")
		})
	}
	all.Wait()
	return time.Since(began)
}

func TestProxyWithTimeLimit(t *testing.T) {
	for _, c := range []struct {
		link, perRequest int64 // MiB/s
		seconds          time.Duration
		segments         int
	}{{50, 0, 60, 5}, {50, 0, 30, 5}, {50, 40, 60, 5}, {20, 0, 60, 5}, {5, 0, 300, 5}, {100, 30, 60, 16}, {100, 0, 15, 16}} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{total: c.link << 20, perRequest: c.perRequest << 20}
			took := putAll(t, behindProxy(sink{}, n, func() time.Duration { return c.seconds * time.Second }), c.segments)

			size := int64(c.segments) << 30
			sent, slowdown := float64(n.sent)/float64(size), took.Seconds()/timeFor(size, n.total).Seconds()
			t.Logf("%+v: %.2f bytes per byte, in %.2f times the link's time", c, sent, slowdown)
			if sent > 1.3 || slowdown > 1.5 {
				t.Error("too much")
			}
		})
	}
}

// backingOff repeats a failed PUT after a fixed time.
type backingOff struct {
	objstore.Store
	backoff time.Duration
}

func (b backingOff) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	result, err := b.Store.Put(ctx, key, body, opts)
	if errors.Is(err, objstore.ErrTransient) {
		time.Sleep(b.backoff)
	}
	return result, err
}

// The link is idle between a cut and its retry, which must not look like a need for more slots.
func TestBackoffAfterACut(t *testing.T) {
	for backoff := time.Duration(0); backoff <= 200*time.Millisecond; backoff += 10 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			n := &network{total: 50 << 20}
			cutting := proxy{networkStore{sink{}, n}, func() time.Duration { return 30 * time.Second }}
			noJitter := objstore.RetryOptions{Patience: StoreRetryTimeout, Max: time.Nanosecond}
			putAll(t, objstore.WithRetry(backingOff{cutting, backoff}, noJitter), 5)

			if sent := float64(n.sent) / (5 << 30); sent > 1.3 {
				t.Errorf("with a backoff of %v: %.2f bytes per byte", backoff, sent)
			}
		})
	}
}

// A request that has waited for its slot has too little time left, once a limit is known.
func TestDelayedRequestBeginsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older, younger := twoSenders(t.Context(), t)
		younger.cancel = func(error) {}
		_, _ = younger.ReadAt(make([]byte, 1), 0) // blank never fails
		older.link.recordCut(time.Now(), time.Minute)
		older.leave()

		if _, err := younger.ReadAt(make([]byte, 1), 1); !errors.Is(err, errNoSlot) {
			t.Errorf("the delayed request gets %v", err)
		}
		if _, err := younger.ReadAt(make([]byte, 1), 0); err != nil {
			t.Errorf("its replacement gets %v", err)
		}
	})
}

// One broken connection looks like a time limit, which must not slow down a fast store.
func TestOneCutIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{total: flow.Unlimited, perRequest: 30 << 20}
		took := putAll(t, behindProxy(sink{}, n, cutFirst(1, 8*time.Second)), 8)
		if took > time.Minute || n.sent > 17<<29 {
			t.Errorf("%d MiB were sent in %v", n.sent>>20, took)
		}
	})
}

// sendFor reads a body as a request of the given duration does.
func sendFor(body objstore.Body, d time.Duration) {
	for off := range int64(d/time.Second) + 1 {
		time.Sleep(time.Second)
		_, _ = body.R.ReadAt(make([]byte, 1), off) // the caller decides how the request ends
	}
}

// scripted ends each PUT after 10 s with the next of its errors.
type scripted struct {
	objstore.Store
	errs []error
}

func (st *scripted) Put(_ context.Context, _ string, body objstore.Body, _ objstore.PutOptions) (objstore.PutResult, error) {
	sendFor(body, 10*time.Second)
	if len(st.errs) == 0 {
		return objstore.PutResult{}, nil
	}

	err := st.errs[0]
	st.errs = st.errs[1:]
	if errors.Is(err, errNoSlot) {
		body.R.(*sender).cancel(err)
	}
	return objstore.PutResult{}, fmt.Errorf("put: %w", err)
}

func putScripted(t *testing.T, l *uplink, errs ...error) error {
	s := mustJoin(t.Context(), t, l)
	defer s.leave()
	store := objstore.WithRetry(&scripted{errs: errs}, objstore.RetryOptions{Patience: time.Hour})
	return storetest.ErrOf(scheduledStore{store, s, &activity{}}.Put(t.Context(), "0.log", objstore.Body{R: s, Size: s.size}, objstore.PutOptions{}))
}

func TestUnconfirmedTimeLimitExpires(t *testing.T) {
	for name, c := range map[string]struct {
		starts []time.Duration // of PUTs that are cut once
		stays  bool
	}{
		"one cut":      {[]time.Duration{0}, false},
		"simultaneous": {[]time.Duration{0, 0}, false},
		"far apart":    {[]time.Duration{0, time.Hour}, false},
		"confirmed":    {[]time.Duration{0, time.Minute}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newUplink(loop.NewWakeup())
			l.setSlots(2, status.NoLimit)
			var all sync.WaitGroup
			for _, start := range c.starts {
				all.Go(func() {
					time.Sleep(start)
					if err := putScripted(t, l, objstore.ErrTransient); err != nil || !l.limited() {
						t.Errorf("%s: got %v, or no limit", name, err)
					}
				})
			}
			all.Wait()

			time.Sleep(2 * time.Minute)
			if err := putScripted(t, l); err != nil || l.limited() != c.stays {
				t.Errorf("%s: got %v, and limited is %v", name, err, l.limited())
			}
		})
	}
}

func TestErrorAfterTwoCuts(t *testing.T) {
	reset := objstore.ErrTransient
	for want, errs := range map[error][]error{
		nil:                 {reset, reset, errNoSlot},
		objstore.ErrAuth:    {reset, reset, objstore.ErrAuth},
		objstore.ErrInvalid: {reset, reset, objstore.ErrInvalid},
		flow.ErrTimeLimit:   slices.Repeat([]error{reset, errNoSlot}, 10),
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := putScripted(t, newUplink(loop.NewWakeup()), errs...); !errors.Is(err, want) {
				t.Errorf("got %v; want %v", err, want)
			}
		})
	}
}
