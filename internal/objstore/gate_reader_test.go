package objstore_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// A reader that is closed twice releases its slot once.
func TestLimiterReaderClosedTwice(t *testing.T) {
	behindLimiter(t, func(t *testing.T, g *limitedStore) {
		long := g.reader(objstore.Ordinary)
		g.throttle(1, 0)
		resumed := g.reader(objstore.Resumed)
		resumed()
		resumed()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := call(ctx, g, "head"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a second call was let in: %v", err)
		}
		long()
	})
}

// Readers overtake a slow upload after a second, one at a time, and calls in flight continue.
func TestLimiterReaders(t *testing.T) {
	behindLimiter(t, func(t *testing.T, g *limitedStore) {
		long := g.reader(objstore.Ordinary)
		g.throttle(1, 0)
		began := time.Now()
		first := g.reader(objstore.Waiting)
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("a reader waited %v", waited)
		}
		second := make(chan func())
		go func() { second <- g.reader(objstore.Waiting) }()
		time.Sleep(time.Minute)
		if _, queued := g.limiter.Limit(); queued != 1 {
			t.Fatalf("%d wait behind the first reader", queued)
		}
		resumed := g.reader(objstore.Resumed)
		first()
		(<-second)()
		resumed()
		long()
	})
}
