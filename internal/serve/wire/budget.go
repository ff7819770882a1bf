package wire

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

const (
	// unbudgeted is the memory that a request or a response gets without a reservation, so that
	// heartbeats never wait behind records. [MaxConnections] bounds the sum.
	unbudgeted = 8 << 10
	// shareDivisor is the part of the free memory that one response gets if it has a choice. Clients that
	// do not read their responses then leave memory for the others.
	shareDivisor = 8
	// soleDivisor replaces it while no other response has memory. A consumer of many evicted partitions
	// waits for the store once for each response that it needs to reach them all.
	soleDivisor = 2
)

// budget is an amount of memory. Waiters get it in the order of their arrival.
type budget struct {
	total int64
	free  *semaphore.Weighted
	used  atomic.Int64
}

func newBudget(total int64) *budget { return &budget{total: total, free: semaphore.NewWeighted(total)} }

func (b *budget) share() int64 { return (b.total - b.used.Load()) / shareDivisor }

// reservation is the part of a budget that one request or response has.
type reservation struct {
	of   *budget
	size int64
}

// replace gives up the reservation and waits for a new one, so no two waiters block each other. A size
// above the whole budget waits until it is alone.
func (r *reservation) replace(ctx context.Context, size int64) error {
	r.keep(0)
	if size <= unbudgeted {
		return nil
	}

	size = min(size, r.of.total)
	if err := r.of.free.Acquire(ctx, size); err != nil {
		return err
	}
	r.of.used.Add(size)
	r.size = size
	return nil
}

// takeIfAlone gives an empty reservation a part of the budget if all of that is free.
func (r *reservation) takeIfAlone(size int64) bool {
	if !r.of.free.TryAcquire(r.of.total) {
		return false
	}
	r.of.used.Add(size)
	r.size = size
	r.of.free.Release(r.of.total - size)
	return true
}

// keep returns what exceeds size to the budget.
func (r *reservation) keep(size int64) {
	if excess := r.size - size; excess > 0 {
		r.size = size
		r.of.used.Add(-excess)
		r.of.free.Release(excess)
	}
}
