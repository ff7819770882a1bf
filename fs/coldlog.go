package fs

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/coldread"
)

const (
	// coldLogInterval is the time between two log lines while reads keep failing.
	coldLogInterval = time.Minute
	// coldLogQuiet is the period after an outage during which a new outage is not logged
	// separately, so that a flapping store is summarized too.
	coldLogQuiet = 10 * time.Second
	// coldLogMaxGap is the longest time between two failures of the same outage. The limit is
	// needed because tierfs cannot observe the store's recovery while there are no reads.
	coldLogMaxGap = 10 * time.Minute
)

// coldLog summarizes reads that fail because their data is late. It logs the first error,
// then the number of failures once a minute, and finally that reads have recovered. It is safe for
// concurrent use.
type coldLog struct {
	log     *slog.Logger
	nameOf  func(*node) string // returns a file's name for log lines
	failing atomic.Bool        // false while reads succeed, so that they need no lock

	mu       sync.Mutex // guards the fields below
	since    time.Time  // time of the first failure
	total    int64      // failures since then
	unlogged int64      // failures since the last line
	logged   bool       // at least one line was logged for this outage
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

// failed records a failed read. It returns false if the cause was not late data, in
// which case the caller logs the error.
func (l *coldLog) failed(r coldRead, err error, now time.Time) bool {
	if !errors.Is(err, coldread.ErrUnavailable) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.failing.Swap(true) || now.Sub(l.lastAt) >= coldLogMaxGap {
		l.since = now
		l.total = 0
		l.unlogged = 0
		l.logged = false
	}
	l.total++
	l.unlogged++
	l.last = r
	l.lastAt = now
	if now.Before(l.next) {
		return true
	}
	if l.total == 1 {
		l.log.Warn("request failed", "op", "read", "file", l.nameOf(r.node), "err", err)
	} else {
		l.log.Warn("reads of evicted data are still failing", "reads", l.unlogged, "for", now.Sub(l.since).Round(time.Second), "file", l.nameOf(r.node), "err", err)
	}
	l.logged, l.unlogged, l.next = true, 0, now.Add(coldLogInterval)
	return true
}

// succeeded records a successful read. An outage ends when the range that failed last can be read,
// because other ranges may have come from the cache. If that range has not been requested for
// coldLogInterval, any range ends the outage.
func (l *coldLog) succeeded(r coldRead, now time.Time) {
	if !l.failing.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	endsOutage := r.overlaps(l.last) || now.Sub(l.lastAt) >= coldLogInterval
	if !l.failing.Load() || !endsOutage {
		return
	}
	l.failing.Store(false)
	if l.logged {
		l.log.Info("reads of evicted data have recovered", "failed", l.total, "after", now.Sub(l.since).Round(time.Second))
		l.next = now.Add(coldLogQuiet)
	}
}
