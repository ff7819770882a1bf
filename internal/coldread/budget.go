package coldread

import (
	"maps"
	"sync"
	"time"
)

// budgets limit the total time for which the cold reads of one thread may wait.
//
// A Kafka consumer's fetch reads one segment of each of its partitions in sequence, on a thread
// that producers and followers also need. If each of these reads could take the short timeout,
// fifty cold partitions would block the thread for fifty times as long, and a few such consumers
// would block all threads. The reads of one thread therefore share the short timeout. Once that is
// used up, the thread's reads start their downloads without waiting, for the duration of another
// short timeout. The consumer retries and finds the data in the cache.
type budgets struct {
	mu       sync.Mutex
	byThread map[uint32]budget // by thread; guarded by mu, a leaf lock
}

// budget tracks the time that one thread's reads have waited. The amount drains as time passes.
type budget struct {
	waited time.Duration // as of the time at
	at     time.Time
	until  time.Time // reads do not wait before this time; zero if never exhausted
}

const (
	// minWait is the timeout of a read that is not supposed to wait. It is long enough to locate
	// the data in the object and to start the download.
	minWait = 2 * time.Millisecond
	// maxBudgets is the number of tracked threads at which those with a full budget are dropped.
	maxBudgets = 128
)

// left returns how much of the short timeout a thread has left. Zero means that its read must not
// wait.
func (b *budgets) left(tid uint32, short time.Duration, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.byThread[tid]
	if now.Before(t.until) {
		return 0
	}
	return max(0, short-t.waitedBy(now))
}

// waitedBy returns the part of the waiting time that has not drained by now.
func (t budget) waitedBy(now time.Time) time.Duration { return max(0, t.waited-now.Sub(t.at)) }

// spend charges a thread for the time that one of its reads has waited until now. If reads wait
// concurrently, as those of the kernel's read-ahead do, the time counts once.
func (b *budgets) spend(tid uint32, waited, short time.Duration, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.byThread) >= maxBudgets {
		maps.DeleteFunc(b.byThread, func(_ uint32, t budget) bool { return t.waitedBy(now) == 0 && now.After(t.until) })
	}
	if b.byThread == nil {
		b.byThread = map[uint32]budget{}
	}
	t := b.byThread[tid]
	waited = max(0, min(waited, now.Sub(t.at)))
	t = budget{waited: t.waitedBy(now.Add(-waited)) + waited, at: now}
	if t.waited >= short {
		t.until = now.Add(short)
	}
	b.byThread[tid] = t
}

// earn subtracts d from the time that a thread's reads have waited.
func (b *budgets) earn(tid uint32, d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t, ok := b.byThread[tid]; ok {
		t.waited = max(0, t.waited-d)
		b.byThread[tid] = t
	}
}

// hasBudget reports whether a thread's reads share the short timeout. That applies to the threads
// of a broker that reads many segments for one request.
func (p *Policy) hasBudget(tid uint32) bool {
	rules := p.opt.Rules()
	return tid != 0 && rules != nil && rules.ReadsOneByOne() && !p.readsOnce(tid)
}
