package coldread

import (
	"context"
	"sync"
)

type queuedKey struct{}

// WithQueued marks a read as one of many that its thread may have under way, as with O_DIRECT. Together they block that thread at most, and no
// worker of an io_uring.
func WithQueued(ctx context.Context) context.Context {
	return context.WithValue(ctx, queuedKey{}, true)
}

func isQueued(ctx context.Context) bool { return ctx.Value(queuedKey{}) != nil }

// queues has the threads whose queued reads block. All of one thread share one place.
type queues struct {
	mu    sync.Mutex
	reads map[uint32]int // guarded by mu, a leaf: how many of each thread that has a place
}

// takePlace counts a read of thread tid among those that block until leave is called, and reports whether it is within their limit.
func (p *Policy) takePlace(ctx context.Context, tid uint32) (placed bool, leave func()) {
	if isQueued(ctx) {
		return p.sharePlace(tid)
	}
	most := p.maxBlocked()
	return p.blocked.Add(1) <= int64(most) || most <= 0, func() { p.blocked.Add(-1) }
}

// sharePlace is takePlace for a queued read.
func (p *Policy) sharePlace(tid uint32) (placed bool, leave func()) {
	q, most := &p.queues, p.maxBlocked()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.reads[tid] == 0 && p.blocked.Add(1) > int64(most) && most > 0 {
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
