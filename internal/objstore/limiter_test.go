package objstore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// byUrgency are the classes that queue.
var byUrgency = []objstore.Priority{objstore.Waiting, objstore.DiskPressure, objstore.Ordinary, objstore.Housekeeping}

// limitedStore is a store behind a concurrency limiter. The test controls the store's hook.
type limitedStore struct {
	objstore.Store
	t       *testing.T
	bare    *sim.Store
	limiter objstore.Limiter
}

// behindLimiter runs a test with a fake clock.
func behindLimiter(t *testing.T, test func(t *testing.T, g *limitedStore)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		g := &limitedStore{t: t, bare: sim.New(sim.Options{})}
		put(t, g.bare, "k", []byte("0123456789"))
		g.Store = objstore.WithLimiter(g.bare, &g.limiter, objstore.Ordinary)
		test(t, g)
		g.bare.SetHook(nil)
		if err := call(t.Context(), g, "head"); err != nil { // all finished callers have released their slots
			t.Error(err)
		}
		if _, queued := g.limiter.Limit(); queued != 0 {
			t.Errorf("%d calls are queued", queued)
		}
	})
}

// throttle makes the store return a throttling error while the given number of calls are in flight.
func (g *limitedStore) throttle(under int, after time.Duration) {
	g.t.Helper()
	var all sync.WaitGroup
	arrived := make(chan struct{})
	g.bare.SetHook(func(context.Context, string, string) error {
		<-arrived
		return objstore.WithRetryAfter(objstore.ErrThrottled, after)
	})
	for range under {
		all.Go(func() { _ = call(g.t.Context(), g, "head") })
	}
	synctest.Wait()
	close(arrived)
	all.Wait()
	g.bare.SetHook(nil)
}

func (g *limitedStore) wantLimit(want int) {
	g.t.Helper()
	if limit, _ := g.limiter.Limit(); limit != want {
		g.t.Errorf("the limit is %d, want %d", limit, want)
	}
}

// reader opens an object.
func (g *limitedStore) reader(p objstore.Priority) (close func()) {
	g.t.Helper()
	r, err := g.GetRange(objstore.WithPriority(g.t.Context(), p), "k", 0, 10)
	if err != nil {
		g.t.Fatal(err)
	}
	return func() { _ = r.Close() }
}

// Waiting calls are admitted strictly by priority, and in arrival order within a priority,
// regardless of the operation.
func TestLimiterOrder(t *testing.T) {
	behindLimiter(t, func(t *testing.T, g *limitedStore) {
		holds := g.reader(objstore.Waiting)
		g.throttle(1, 0)
		g.wantLimit(1)
		var mu sync.Mutex
		var order []objstore.Priority
		var arrivals []string
		g.bare.SetHook(func(ctx context.Context, op, _ string) error {
			if op == "read" {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			order = append(order, ctx.Value(classOf{}).(objstore.Priority))
			arrivals = append(arrivals, ctx.Value(arrivalOf{}).(string))
			return objstore.ErrTransient // says nothing about the store's capacity
		})
		var all sync.WaitGroup
		ops := []string{"put", "get", "head", "delete", "list"}
		for i, op := range ops {
			for j := range byUrgency {
				p := byUrgency[(i+j)%len(byUrgency)]
				// The last priority applies.
				ctx := objstore.WithPriority(objstore.WithPriority(t.Context(), objstore.Resumed), p)
				ctx = context.WithValue(context.WithValue(ctx, classOf{}, p), arrivalOf{}, fmt.Sprint(int8(-p), i))
				all.Go(func() { _ = call(ctx, g, op) })
				synctest.Wait()
			}
		}
		if _, queued := g.limiter.Limit(); queued != len(ops)*len(byUrgency) || len(order) != 0 {
			t.Fatalf("%d calls wait, %v were let in", queued, order)
		}
		holds()
		all.Wait()
		if want := slices.Repeat(byUrgency, len(ops)); !slices.IsSortedFunc(order, func(a, b objstore.Priority) int { return int(b - a) }) || len(order) != len(want) {
			t.Errorf("let in were %v", order)
		}
		if by := slices.Clone(arrivals); !slices.IsSorted(by[:len(ops)]) || !slices.IsSorted(by[len(by)-len(ops):]) {
			t.Errorf("let in were %v", arrivals)
		}
	})
}

type (
	classOf   struct{}
	arrivalOf struct{}
)

// Throttling sets the limit to half of the calls in flight, at most once a second. The limit grows
// by one per round, and is removed when the store can handle the load.
func TestLimiterLimit(t *testing.T) {
	behindLimiter(t, func(t *testing.T, g *limitedStore) {
		g.wantLimit(0)
		g.throttle(32, 0) // all refused at once
		g.wantLimit(16)
		time.Sleep(time.Second)
		g.throttle(40, 0) // sixteen at a time
		g.wantLimit(8)
		g.throttle(8, 0) // within the second
		g.wantLimit(8)
		rounds := func(n, under int) {
			for range n {
				var all sync.WaitGroup
				for range under {
					all.Go(func() { _ = call(t.Context(), g, "get") })
				}
				all.Wait()
			}
		}
		rounds(3, 8)
		g.wantLimit(8) // so soon
		time.Sleep(time.Second)
		rounds(1, 8)
		g.wantLimit(9)
		rounds(1, 9)
		g.wantLimit(10)
		for range 5 {
			time.Sleep(time.Second)
			g.throttle(1, 0)
		}
		g.wantLimit(1)
		for range 20 {
			time.Sleep(time.Second)
			rounds(2, 5)
		}
		g.wantLimit(0)
	})
}

// No call starts before the store's Retry-After has passed, unless that value is unreasonable.
func TestLimiterRetryAfter(t *testing.T) {
	for retryAfter, want := range map[time.Duration]time.Duration{7 * time.Second: 7 * time.Second, 24 * time.Hour: time.Minute} {
		behindLimiter(t, func(t *testing.T, g *limitedStore) {
			g.throttle(1, retryAfter)
			began := time.Now()
			for _, p := range []objstore.Priority{objstore.Resumed, objstore.Waiting, objstore.Housekeeping} {
				if err := call(objstore.WithPriority(t.Context(), p), g, "get"); err != nil {
					t.Error(err)
				}
				if waited := time.Since(began); waited != want {
					t.Errorf("class %d waited %v, want %v", p, waited, want)
				}
			}
		})
	}
}

// A canceled call leaves the queue immediately, without affecting the others.
func TestLimiterCanceledCall(t *testing.T) {
	for _, after := range []time.Duration{0, 30 * time.Second} {
		behindLimiter(t, func(t *testing.T, g *limitedStore) {
			if after == 0 {
				defer g.reader(objstore.Waiting)()
			}
			g.throttle(1, after)
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			var all sync.WaitGroup
			for _, op := range []string{"put", "get", "head", "delete", "list"} {
				all.Go(func() {
					if err := call(ctx, g, op); !errors.Is(err, context.DeadlineExceeded) || objstore.Class(err) != "retry" {
						t.Errorf("%s: %v", op, err)
					}
				})
			}
			all.Wait()
			if waited := time.Since(began); waited != 3*time.Second {
				t.Errorf("they left after %v", waited)
			}
		})
	}
}

// A call whose priority is raised while it waits overtakes the calls that were ahead of it.
func TestLimiterRaise(t *testing.T) {
	behindLimiter(t, func(t *testing.T, g *limitedStore) {
		first, long := g.reader(objstore.Waiting), g.reader(objstore.Resumed)
		g.throttle(1, 0)
		var mu sync.Mutex
		var order []string
		g.bare.SetHook(func(ctx context.Context, op, _ string) error {
			mu.Lock()
			defer mu.Unlock()
			order = append(order, ctx.Value(arrivalOf{}).(string))
			return objstore.ErrTransient
		})
		var all sync.WaitGroup
		queue := func(name string, p objstore.Priority) *objstore.Urgency {
			u := objstore.NewUrgency(p)
			all.Go(func() {
				_ = call(context.WithValue(objstore.WithUrgency(t.Context(), u), arrivalOf{}, name), g, "head")
			})
			synctest.Wait()
			return u
		}
		filling := queue("filled", objstore.Ordinary)
		upload := queue("uploaded", objstore.Ordinary)
		queue("pressed", objstore.DiskPressure)
		last := queue("deleted", objstore.Housekeeping)
		upload.Raise(objstore.DiskPressure)
		upload.Raise(objstore.Ordinary) // has no effect
		last.Raise(objstore.Ordinary)
		first() // a reader may go before all others again, but there is none
		synctest.Wait()
		if len(order) != 0 {
			t.Errorf("let in were %v", order)
		}
		time.Sleep(time.Second)
		filling.Raise(objstore.Waiting)
		synctest.Wait()
		if !slices.Equal(order, []string{"filled"}) {
			t.Errorf("let in were %v", order)
		}
		long()
		all.Wait()
		if !slices.Equal(order, []string{"filled", "uploaded", "pressed", "deleted"}) {
			t.Errorf("let in were %v", order)
		}
	})
}

// A broken download resumes even though other calls are queued, because they may be waiting for a
// resource that its reader has.
func TestLimiterResumesDownload(t *testing.T) {
	behindLimiter(t, func(t *testing.T, g *limitedStore) {
		s := objstore.WithRetry(g, objstore.RetryOptions{})
		body, err := s.GetRange(objstore.WithPriority(t.Context(), objstore.Housekeeping), "k", 0, 10)
		if err != nil {
			t.Fatal(err)
		}
		g.throttle(1, 0)
		release := make(chan struct{})
		g.bare.SetHook(func(_ context.Context, op, _ string) error {
			switch op {
			case "head":
				<-release
			case "read":
				g.bare.SetHook(func(_ context.Context, op, _ string) error {
					if op == "head" {
						<-release
					}
					return nil
				})
				return objstore.ErrTransient
			}
			return nil
		})
		var all sync.WaitGroup
		for range 3 { // one of them gets the slot
			all.Go(func() { _ = call(t.Context(), g, "head") })
		}
		synctest.Wait()
		b := make([]byte, 10)
		if n, err := body.Read(b); err != nil || n != 10 {
			t.Errorf("%d bytes, %v", n, err)
		}
		_ = body.Close()
		close(release)
		all.Wait()
	})
}

// Forty callers use a store that accepts four concurrent calls. No call fails, few are throttled,
// and afterwards the limit is removed.
func TestLimiterBehindRetries(t *testing.T) {
	refusals := map[bool]int{}
	for _, with := range []bool{false, true} {
		behindLimiter(t, func(t *testing.T, g *limitedStore) {
			o := objstore.Options{Retry: objstore.RetryOptions{Total: time.Hour}}
			if with {
				o.Gate = &g.limiter
			}
			s := objstore.Decorate(g.bare, o)
			var mu sync.Mutex
			under, refused := 0, 0
			g.bare.SetHook(func(ctx context.Context, op, _ string) error {
				mu.Lock()
				if under == 4 {
					refused++
					mu.Unlock()
					return objstore.ErrThrottled
				}
				under++
				mu.Unlock()
				time.Sleep(100 * time.Millisecond)
				mu.Lock()
				under--
				mu.Unlock()
				return nil
			})
			const callers, calls = 40, 25
			var all sync.WaitGroup
			for i := range callers {
				ctx := objstore.WithPriority(t.Context(), byUrgency[i%len(byUrgency)])
				all.Go(func() {
					for j := range calls {
						if _, err := s.Put(ctx, fmt.Sprint(i, "-", j), objstore.BytesBody([]byte("x")), objstore.PutOptions{}); err != nil {
							t.Error(err)
						}
					}
				})
			}
			all.Wait()
			if n := len(g.bare.Keys()); n != callers*calls+1 {
				t.Errorf("%d objects", n)
			}
			refusals[with] = refused
			for range 30 {
				time.Sleep(time.Second)
				if err := call(t.Context(), s, "head"); err != nil {
					t.Error(err)
				}
			}
			g.wantLimit(0)
		})
	}
	// The ratio is a fifth, or three fifths if all forty calls are in flight before the first is
	// throttled.
	if refusals[true] > refusals[false]*3/4 {
		t.Errorf("%d calls were refused, %d without a gate", refusals[true], refusals[false])
	}
	t.Logf("%d calls were refused, %d without a gate", refusals[true], refusals[false])
}
