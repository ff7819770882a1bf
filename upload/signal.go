package upload

import (
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

// signal tells any number of waiters that something changed. The zero value is
// ready for use.
type signal struct {
	mu sync.Mutex
	c  chan struct{}
}

// wait returns a channel that the next fire closes. Call it before reading the state that may change.
func (s *signal) wait() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// wakeup wakes one loop. Several calls of wake before the loop receives count as one.
type wakeup chan struct{}

func newWakeup() wakeup { return make(wakeup, 1) }

func (b wakeup) wake() {
	select {
	case b <- struct{}{}:
	default:
	}
}

// timerAt returns a channel that delivers at t. It is nil, which never delivers, if t is zero.
func timerAt(t time.Time) <-chan time.Time {
	if t.IsZero() {
		return nil
	}
	return time.After(time.Until(t))
}

// earlier returns the earlier of two times. The zero time means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// pacer limits how often a loop handles events, so that many changes in a row are
// handled together.
type pacer struct {
	every time.Duration
	until time.Time
}

// events returns c if the minimum interval has passed. Otherwise it returns nil and the end of the
// interval.
func (p *pacer) events(c <-chan struct{}) (<-chan struct{}, time.Time) {
	if time.Now().Before(p.until) {
		return nil, p.until
	}
	return c, time.Time{}
}

// handled starts the next interval. Call it after handling events, with the number of segments that
// were scanned.
func (p *pacer) handled(scanned int) { p.until = time.Now().Add(max(p.every, scanDelay(scanned))) }

const (
	// delayPerSegment is how long the next scan is delayed for each segment that was scanned. It is
	// about ten times the cost of scanning a segment. Each upload is an event, and scanning a large
	// backlog after every upload would leave no time for uploads.
	delayPerSegment = 25 * time.Microsecond
	// maxScanDelay keeps due work from waiting for more than a few seconds.
	maxScanDelay = 5 * time.Second
)

// scanDelay returns the delay after a scan of the given number of segments.
func scanDelay(scanned int) time.Duration {
	return min(time.Duration(scanned)*delayPerSegment, maxScanDelay)
}

const (
	// stalledAfter is how long uploads must have failed to be reported as stalled.
	stalledAfter = time.Minute
	// logEvery is the time between two log lines about a continuing failure.
	logEvery = time.Minute
)

// backoff returns the delay after the n-th consecutive failure, counted from 0.
func backoff(n int, limit time.Duration) time.Duration {
	return clock.Backoff(100*time.Millisecond, limit, n)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
