package fs

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/tier"
)

const (
	// coldLogEvery is the time between two log lines while reads go on failing.
	coldLogEvery = time.Minute
	// coldLogQuiet is how long after the end of an outage the next one gets no line of its own: a store that comes and goes is summed up, too.
	coldLogQuiet = 10 * time.Second
	// coldLogOver is the longest time between two failures of one outage. Without reads nobody learns that the store is back.
	coldLogOver = 10 * time.Minute
)

// coldLog logs reads that fail because the store is not available, in few lines: one when they begin to fail, with the first error, one with
// their number every minute, and one when reads work again. Its methods may be called in parallel.
type coldLog struct {
	log     *slog.Logger
	nameOf  func(*node) string // for log lines
	failing atomic.Bool        // false while all reads work, so that they need no lock

	mu       sync.Mutex // guards the fields below
	since    time.Time  // time of the first failure
	total    int64      // failures since then
	unlogged int64      // failures since the last line
	logged   bool       // at least one line was written about this outage
	next     time.Time  // when the next line may be written
	last     coldRead   // the last failure
	lastAt   time.Time
}

// coldRead is a range of a file.
type coldRead struct {
	node *node
	off  int64
	size int
}

func (r coldRead) overlaps(o coldRead) bool {
	return r.node == o.node && r.off < o.off+int64(o.size) && o.off < r.off+int64(r.size)
}

// failed notes a read that failed. It reports false if the store was available: then the caller logs the error.
func (l *coldLog) failed(op string, r coldRead, err error, now time.Time) bool {
	if !errors.Is(err, tier.ErrUnavailable) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.failing.Swap(true) || now.Sub(l.lastAt) >= coldLogOver {
		l.since, l.total, l.unlogged, l.logged = now, 0, 0, false
	}
	l.total++
	l.unlogged++
	l.last, l.lastAt = r, now
	if now.Before(l.next) {
		return true
	}
	if l.total == 1 {
		l.log.Warn("request failed", "op", op, "file", l.nameOf(r.node), "err", err)
	} else {
		l.log.Warn("reads of evicted data are still failing", "reads", l.unlogged, "for", now.Sub(l.since).Round(time.Second), "file", l.nameOf(r.node), "err", err)
	}
	l.logged, l.unlogged, l.next = true, 0, now.Add(coldLogEvery)
	return true
}

// worked notes a read that worked. An outage is over when the range that failed last can be read: other ranges may have come from the cache.
// If nobody has asked for that range again for coldLogEvery, any range counts.
func (l *coldLog) worked(r coldRead, now time.Time) {
	if !l.failing.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.failing.Load() || !r.overlaps(l.last) && now.Sub(l.lastAt) < coldLogEvery {
		return
	}
	l.failing.Store(false)
	if l.logged {
		l.log.Info("reads of evicted data have recovered", "failed", l.total, "after", now.Sub(l.since).Round(time.Second))
		l.next = now.Add(coldLogQuiet)
	}
}
