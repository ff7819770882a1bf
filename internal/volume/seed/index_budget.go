package seed

import (
	"context"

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
	long *semaphore.Weighted // the half that ReserveLong may use
	// queued has an element while a request that is not urgent waits for all. An urgent request thus
	// waits behind at most one of those.
	queued chan struct{}
}

// NewIndexBudget returns a budget of size bytes.
func NewIndexBudget(size int64) *IndexBudget {
	return &IndexBudget{size: size, all: semaphore.NewWeighted(size), long: semaphore.NewWeighted(size / 2), queued: make(chan struct{}, 1)}
}

// Reserve waits until n bytes are free, or half of the budget if that is less. The request overtakes
// the others once urgent, which may be nil, is closed.
func (b *IndexBudget) Reserve(ctx context.Context, n int64, urgent <-chan struct{}) (release func(), err error) {
	select {
	case b.queued <- struct{}{}:
		defer func() { <-b.queued }()
	case <-urgent:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return b.acquire(ctx, b.all, n)
}

// ReserveLong is Reserve for a caller that keeps the bytes while it transfers a segment. Such callers
// leave half of the budget to the others.
func (b *IndexBudget) ReserveLong(ctx context.Context, n int64) (release func(), err error) {
	releaseLong, err := b.acquire(ctx, b.long, n)
	if err != nil {
		return nil, err
	}
	releaseAll, err := b.Reserve(ctx, n, nil)
	if err != nil {
		releaseLong()
		return nil, err
	}
	return func() {
		releaseAll()
		releaseLong()
	}, nil
}

func (b *IndexBudget) acquire(ctx context.Context, from *semaphore.Weighted, n int64) (release func(), err error) {
	n = min(n, b.size/2)
	if err := from.Acquire(ctx, n); err != nil {
		return nil, err
	}
	return func() { from.Release(n) }, nil
}
