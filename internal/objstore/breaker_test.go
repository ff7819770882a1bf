package objstore_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// outage is a store behind a breaker that fails while down.
type outage struct {
	objstore.Store
	bare     *sim.Store
	breaker  objstore.Breaker
	down     atomic.Pointer[error]
	requests atomic.Int64
}

func newOutage(t *testing.T) *outage {
	o := &outage{bare: sim.New(sim.Options{})}
	put(t, o.bare, "k", []byte("0123456789"))
	o.bare.SetHook(func(context.Context, string, string) error {
		o.requests.Add(1)
		if err := o.down.Load(); err != nil {
			return *err
		}
		return nil
	})
	o.Store = objstore.WithBreaker(o.bare, &o.breaker)
	return o
}

func (o *outage) fail(err error) { o.down.Store(&err) }

// open fails calls until the breaker is open.
func (o *outage) open(t *testing.T) {
	t.Helper()
	o.fail(objstore.ErrTransient)
	for range 9 {
		_, _ = o.Head(t.Context(), "k")
		time.Sleep(time.Second)
	}
	if _, open := o.breaker.Open(); !open {
		t.Fatal("the breaker is not open")
	}
}

// The breaker opens only for a lasting outage, lets single requests through meanwhile,
// and closes soon after its end.
func TestBreaker(t *testing.T) {
	run := func(name string, f func(t *testing.T, o *outage)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(t, newOutage(t)) })
		})
	}
	run("makes a long outage cheap", func(t *testing.T, o *outage) {
		o.open(t)
		before := o.requests.Load()
		for range 6000 { // ten minutes
			err := call(t.Context(), o, "get")
			if !errors.Is(err, objstore.ErrTransient) {
				t.Fatal(err)
			}
			if errors.Is(err, objstore.ErrOpen) && objstore.RetryAfter(err) == 0 {
				t.Fatal("it is not said when to come back")
			}
			time.Sleep(100 * time.Millisecond)
		}
		if n := o.requests.Load() - before; n < 250 || n > 310 {
			t.Errorf("%d requests in ten minutes", n)
		}
		o.down.Store(nil)
		time.Sleep(5 * time.Second)
		for range 10 {
			if err := call(t.Context(), o, "get"); err != nil {
				t.Fatal(err)
			}
		}
	})
	run("lets one probe through", func(t *testing.T, o *outage) {
		o.open(t)
		time.Sleep(5 * time.Second)
		before := o.requests.Load()
		release := make(chan struct{})
		o.bare.SetHook(func(context.Context, string, string) error {
			o.requests.Add(1)
			<-release
			return nil
		})
		var all sync.WaitGroup
		var refused atomic.Int64
		for range 16 {
			all.Go(func() {
				if err := call(t.Context(), o, "put"); errors.Is(err, objstore.ErrOpen) {
					refused.Add(1)
				}
			})
		}
		synctest.Wait()
		if n := o.requests.Load() - before; n != 1 || refused.Load() != 15 {
			t.Errorf("%d requests, %d refused", n, refused.Load())
		}
		close(release)
		all.Wait()
		if _, open := o.breaker.Open(); open {
			t.Error("it is still open")
		}
	})
	run("does not open for responses", func(t *testing.T, o *outage) {
		for _, err := range []error{objstore.ErrNotFound, objstore.ErrAuth, objstore.ErrThrottled, objstore.ErrConfig, objstore.ErrArchived} {
			o.fail(err)
			for range 20 {
				_, _ = o.Head(t.Context(), "k")
				time.Sleep(time.Second)
			}
			if _, open := o.breaker.Open(); open {
				t.Errorf("open for %v", err)
			}
		}
	})
	run("does not open for a burst", func(t *testing.T, o *outage) {
		o.fail(objstore.ErrTransient)
		for range 100 {
			_, _ = o.Head(t.Context(), "k")
		}
		if _, open := o.breaker.Open(); open {
			t.Error("open after no time")
		}
	})
	run("does not open for canceled calls", func(t *testing.T, o *outage) {
		o.bare.SetHook(func(ctx context.Context, _, _ string) error {
			<-ctx.Done()
			return ctx.Err()
		})
		for range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, _ = o.Head(ctx, "k")
			cancel()
		}
		if _, open := o.breaker.Open(); open {
			t.Error("open")
		}
	})
	run("is not blocked by a probe that hangs", func(t *testing.T, o *outage) {
		o.open(t)
		time.Sleep(5 * time.Second)
		o.bare.SetHook(func(ctx context.Context, _, _ string) error {
			<-ctx.Done()
			return ctx.Err()
		})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = o.Head(ctx, "k")
		}()
		time.Sleep(2 * time.Second)
		o.bare.SetHook(nil)
		if _, err := o.Head(t.Context(), "k"); err != nil {
			t.Error(err)
		}
		cancel()
		<-ended
	})
	run("waits no longer than it must", func(t *testing.T, o *outage) {
		s := objstore.WithRetry(o, objstore.RetryOptions{Max: 2 * time.Second})
		o.open(t)
		back := make(chan error, 1)
		go func() { back <- call(t.Context(), s, "get") }()
		time.Sleep(20 * time.Second)
		o.down.Store(nil)
		began := time.Now()
		if err := <-back; err != nil || time.Since(began) > 4*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
	run("is not blocked by objects that alone fail", func(t *testing.T, o *outage) {
		o.bare.SetHook(func(_ context.Context, _, key string) error {
			if key == "k" {
				return nil
			}
			return objstore.ErrTransient
		})
		s := objstore.WithRetry(o, objstore.RetryOptions{Max: 2 * time.Second})
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				for ctx.Err() == nil {
					_, _ = s.Head(ctx, []string{"a", "b", "c"}[i%3])
				}
			})
		}
		for range 5 {
			time.Sleep(20 * time.Second)
			if _, open := o.breaker.Open(); !open {
				t.Error("the breaker is not open")
			}
			began := time.Now()
			if err := call(t.Context(), s, "get"); err != nil || time.Since(began) > 2*time.Second {
				t.Errorf("%v after %v", err, time.Since(began))
			}
		}
		stop()
		all.Wait()
	})
}
