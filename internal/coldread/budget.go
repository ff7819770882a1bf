package coldread

import (
	"maps"
	"sync"
	"time"
)

// budgets limit the total time for which one of Kafka's threads waits for the records of sends.
//
// A fetch reads one segment of each of its partitions in sequence, on threads that producers and
// followers also need. If each read had its own timeout, fifty cold partitions would block a thread for
// fifty times as long. The reads of one thread therefore share a budget, which recovers while the
// thread does not wait. A thread that has used up a budget serves its other requests for an equally long
// time before it waits again.
type budgets struct {
	mu       sync.Mutex
	byThread map[uint32]*budget // guarded by mu, a leaf lock
}

// budget tracks the time that one thread's reads have waited. If reads wait concurrently, as those of
// the kernel's read-ahead do, the time counts once.
type budget struct {
	waited time.Duration // as of the time at
	at     time.Time
	reads  int // that are waiting

	usedUp time.Duration // the size of the budget that was last used up
	until  time.Time     // no read with a budget of at most that size waits before this time
}

const (
	// minWait is the timeout of a read that is not supposed to wait. It is long enough to locate
	// the data in the object and to start the download.
	minWait = 2 * time.Millisecond
	// maxBudgets is the number of tracked threads at which those with a full budget are dropped.
	maxBudgets = 128
)

// begin returns how much of a budget of the given size a thread has left. The time until the call of end
// is charged to the thread.
func (b *budgets) begin(tid uint32, size time.Duration) (left time.Duration, end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	t := b.of(tid, now)
	stillUsedUp := size <= t.usedUp && now.Before(t.until)
	if t.waited >= size || stillUsedUp {
		return 0, func() {}
	}
	left = size - t.waited
	t.reads++
	return left, func() { b.end(t, size, now.Add(left)) }
}

// end stops charging a read that could wait until deadline.
func (b *budgets) end(t *budget, size time.Duration, deadline time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	t.advance(now)
	t.reads--
	if !now.Before(deadline) && (size >= t.usedUp || !now.Before(t.until)) {
		t.usedUp = size
		t.until = now.Add(size)
	}
}

// of returns the current budget of a thread. The caller holds b.mu.
func (b *budgets) of(tid uint32, now time.Time) *budget {
	if t := b.byThread[tid]; t != nil {
		t.advance(now)
		return t
	}
	if len(b.byThread) >= maxBudgets {
		maps.DeleteFunc(b.byThread, func(_ uint32, t *budget) bool {
			t.advance(now)
			return t.reads == 0 && t.waited == 0 && now.After(t.until)
		})
	}
	if b.byThread == nil {
		b.byThread = map[uint32]*budget{}
	}
	b.byThread[tid] = &budget{at: now}
	return b.byThread[tid]
}

// advance accounts for the time since t.at.
func (t *budget) advance(now time.Time) {
	if t.reads > 0 {
		t.waited += now.Sub(t.at)
	} else {
		t.waited = max(0, t.waited-now.Sub(t.at))
	}
	t.at = now
}

// earn subtracts d from the time that a thread's reads have waited.
func (b *budgets) earn(tid uint32, d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t := b.byThread[tid]; t != nil {
		t.advance(time.Now())
		t.waited = max(0, t.waited-d)
	}
}
