package coldread

import (
	"context"
	"sync"
)

type queuedKey struct{}

// WithQueued marks a read as one of many that its thread may have in flight, as with O_DIRECT.
// Together, these reads block at most that thread, and no worker of an io_uring.
func WithQueued(ctx context.Context) context.Context {
	return context.WithValue(ctx, queuedKey{}, true)
}

func isQueued(ctx context.Context) bool { return ctx.Value(queuedKey{}) != nil }

// queues tracks the threads whose queued reads are blocked. All reads of one thread share a slot.
type queues struct {
	mu    sync.Mutex
	reads map[uint32]int // reads of each thread that has a slot; guarded by mu, a leaf lock
}

// takeSlot counts a read of thread tid as blocked until release is called, and reports whether the
// read is within the limit for blocked reads.
func (p *Policy) takeSlot(ctx context.Context, tid uint32) (hasSlot bool, release func()) {
	if isQueued(ctx) {
		return p.shareSlot(tid)
	}
	maxWaiting := p.maxBlocked()
	return p.blocked.Add(1) <= int64(maxWaiting) || maxWaiting <= 0, func() { p.blocked.Add(-1) }
}

// shareSlot implements takeSlot for a queued read.
func (p *Policy) shareSlot(tid uint32) (hasSlot bool, release func()) {
	q, maxWaiting := &p.queues, p.maxBlocked()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.reads[tid] == 0 && p.blocked.Add(1) > int64(maxWaiting) && maxWaiting > 0 {
		p.blocked.Add(-1)
		return false, func() {}
	}
	q.reads[tid]++
	return true, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if countDown(q.reads, tid); q.reads[tid] == 0 {
			p.blocked.Add(-1)
		}
	}
}
