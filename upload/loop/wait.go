package loop

import (
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

// Signal tells any number of waiters that something changed. The zero value is
// ready for use.
type Signal struct {
	mu sync.Mutex
	c  chan struct{}
}

// Wait returns a channel that the next Fire closes. Call it before reading the state that may change.
func (s *Signal) Wait() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

// Fire wakes all current waiters.
func (s *Signal) Fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// Wakeup wakes one loop. Several calls of Wake before the loop receives count as one.
type Wakeup chan struct{}

// NewWakeup returns a Wakeup on which no call of Wake is pending.
func NewWakeup() Wakeup { return make(Wakeup, 1) }

// Wake wakes the loop, and never blocks.
func (b Wakeup) Wake() {
	select {
	case b <- struct{}{}:
	default:
	}
}

// TimerAt returns a channel that delivers at t. It is nil, which never delivers, if t is zero.
func TimerAt(t time.Time) <-chan time.Time {
	if t.IsZero() {
		return nil
	}
	return time.After(time.Until(t))
}

// Earlier returns the earlier of two times. The zero time means never.
func Earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// Pacer limits how often a loop handles events, so that many changes in a row are
// handled together.
type Pacer struct {
	Every time.Duration
	until time.Time
}

// Events returns c if the minimum interval has passed. Otherwise it returns nil and the end of the
// interval.
func (p *Pacer) Events(c <-chan struct{}) (<-chan struct{}, time.Time) {
	if time.Now().Before(p.until) {
		return nil, p.until
	}
	return c, time.Time{}
}

// Handled starts the next interval. Call it after handling events, with the number of segments that
// were scanned.
func (p *Pacer) Handled(scanned int) { p.until = time.Now().Add(max(p.Every, ScanDelay(scanned))) }

const (
	// delayPerSegment is how long the next scan is delayed for each segment that was scanned. It is
	// about ten times the cost of scanning a segment. Each upload is an event, and scanning a large
	// backlog after every upload would leave no time for uploads.
	delayPerSegment = 25 * time.Microsecond
	// maxScanDelay keeps due work from waiting for more than a few seconds.
	maxScanDelay = 5 * time.Second
)

// ScanDelay returns the delay after a scan of the given number of segments.
func ScanDelay(scanned int) time.Duration {
	return min(time.Duration(scanned)*delayPerSegment, maxScanDelay)
}

const (
	// StalledAfter is how long uploads must have failed to be reported as stalled.
	StalledAfter = time.Minute
	// LogEvery is the time between two log lines about a continuing failure.
	LogEvery = time.Minute
)

// Backoff returns the delay after the n-th consecutive failure, counted from 0.
func Backoff(n int, limit time.Duration) time.Duration {
	return clock.Backoff(100*time.Millisecond, limit, n)
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
