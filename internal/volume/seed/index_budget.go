package seed

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// DefaultIndexMemory is the size in bytes of an [IndexBudget] if memory is not scarce. It fits the
// index files of a dozen segments of 1 GiB.
const DefaultIndexMemory = 64 << 20

// IndexBudget limits the bytes of downloaded index files that a volume has in memory, for all
// attaches, seedings and restores together. A caller must not reserve while it has a reservation.
type IndexBudget struct {
	size int64
	all  *semaphore.Weighted
	// ordinary is the three quarters that requests may use unless they are urgent. Any reservation can
	// last long, because damaged index files are rebuilt from the segment.
	ordinary *semaphore.Weighted
	long     *semaphore.Weighted // the half that ReserveLong may use
}

// NewIndexBudget returns a budget of size bytes.
func NewIndexBudget(size int64) *IndexBudget {
	return &IndexBudget{size: size, all: semaphore.NewWeighted(size), ordinary: semaphore.NewWeighted(size - size/4), long: semaphore.NewWeighted(size / 2)}
}

// Reserve waits until n bytes are free, or a quarter of the budget if that is less. The request
// overtakes the others once urgent, which may be nil, is closed.
func (b *IndexBudget) Reserve(ctx context.Context, n int64, urgent <-chan struct{}) (release func(), err error) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	untilUrgent, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() {
		select {
		case <-urgent:
			cancel()
		case <-untilUrgent.Done():
		}
	})
	if release, err := b.acquire(untilUrgent, n, b.ordinary, b.all); err == nil {
		return release, nil
	}
	return b.acquire(ctx, n, b.all)
}

// ReserveLong is Reserve for a caller that keeps the bytes while it transfers a segment. Such callers
// leave half of the budget to the others.
func (b *IndexBudget) ReserveLong(ctx context.Context, n int64) (release func(), err error) {
	return b.acquire(ctx, n, b.long, b.ordinary, b.all)
}

// acquire takes the bytes from all of the limits, or from none.
func (b *IndexBudget) acquire(ctx context.Context, n int64, limits ...*semaphore.Weighted) (release func(), err error) {
	n = min(n, b.size/4)
	var taken []*semaphore.Weighted
	release = func() {
		for _, limit := range taken {
			limit.Release(n)
		}
	}
	for _, limit := range limits {
		if err := limit.Acquire(ctx, n); err != nil {
			release()
			return nil, err
		}
		taken = append(taken, limit)
	}
	return release, nil
}
