package objstore_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// An endless stream of readers does not starve other callers of a store that accepts three
// concurrent calls.
func TestLimiterStarvesNoCall(t *testing.T) {
	for _, slots := range []int{1, 3} {
		t.Run(fmt.Sprint(slots), func(t *testing.T) { starvesNoCall(t, slots) })
	}
}

// starvesNoCall runs the test with a store that accepts the given number of concurrent calls.
func starvesNoCall(t *testing.T, slots int) {
	behindLimiter(t, func(t *testing.T, g *limitedStore) {
		s := objstore.Decorate(g.bare, objstore.Options{Gate: &g.limiter})
		places := make(chan struct{}, slots)
		g.bare.SetHook(func(_ context.Context, op, _ string) error {
			if op == "read" {
				return nil
			}
			select {
			case places <- struct{}{}:
			default:
				return objstore.ErrThrottled
			}
			defer func() { <-places }()
			time.Sleep(100 * time.Millisecond)
			return nil
		})
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		repeat := func(p objstore.Priority, done *int, do func(ctx context.Context) error) {
			all.Go(func() {
				for ctx.Err() == nil {
					if do(objstore.WithPriority(ctx, p)) == nil {
						*done++
					}
				}
			})
		}
		var reads [8]int
		for i := range reads {
			repeat(objstore.Waiting, &reads[i], func(ctx context.Context) error { return call(ctx, s, "get") })
		}
		var puts, heads, deletes int
		repeat(objstore.DiskPressure, &puts, func(ctx context.Context) error { return call(ctx, s, "put") })
		repeat(objstore.Ordinary, &heads, func(ctx context.Context) error { return call(ctx, s, "head") })
		repeat(objstore.Housekeeping, &deletes, func(ctx context.Context) error { return s.Delete(ctx, "another") })
		time.Sleep(5 * time.Minute)
		stop()
		all.Wait()
		if min(puts, heads, deletes) < 15 || slices.Min(reads[:]) < 100 {
			t.Errorf("%d reads, %d puts, %d heads, %d deletes in five minutes", reads, puts, heads, deletes)
		}
		t.Logf("%d reads, %d puts, %d heads, %d deletes in five minutes", reads, puts, heads, deletes)
	})
}

// A caller that has waited long neither exceeds the limit nor prevents a reader from exceeding it.
func TestLimiterLongQueue(t *testing.T) {
	behindLimiter(t, func(t *testing.T, g *limitedStore) {
		long := g.reader(objstore.Ordinary)
		g.throttle(1, 0)
		let := make(chan func())
		go func() { let <- g.reader(objstore.Housekeeping) }()
		time.Sleep(time.Minute)
		began := time.Now()
		reader := g.reader(objstore.Waiting)
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("a reader waited %v", waited)
		}
		if _, queued := g.limiter.Limit(); queued != 1 {
			t.Errorf("%d are queued", queued)
		}
		long()
		reader()
		(<-let)()
	})
}
