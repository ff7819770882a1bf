package chunkcache

import (
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/space"
)

const (
	// sendTime is how long the data of a send stays in memory after the broker has begun to read
	// it. The length of a send is unknown, and an earlier write with O_DIRECT would make the broker
	// wait for the disk.
	sendTime = 15 * time.Millisecond
	// minLingerSize is the size in bytes of the smallest extent that lingers. Small writes with
	// O_DIRECT are slow.
	minLingerSize = 768 << 10
	// directWrites is the maximum number of concurrent writes with O_DIRECT. More writes mean that
	// the disk is not keeping up, so they go through the page cache.
	directWrites = 2
)

// settle writes a complete load to the disk, or drops it if its scan bypasses the disk. Read-ahead and
// the data of a predicted send first linger in memory. Their reader is then served from there, and the
// chunk file does not need to be in the page cache, because a reader seldom reads it twice.
func (c *Cache) settle(e *extent, l *load) {
	c.mu.Lock()
	lingered := c.linger(e, l)
	consumed := l.isConsumed(e)

	passed := false
	if c.policy.IsForTurn(&l.Demand, l.Class) {
		c.sched.SendWindow.Leave(&l.Job)
		c.dispatch()
		passed = c.awaitTurn(e, l)
		consumed = passed
	}

	if l.Bypasses() && (passed || !c.spill(e, l)) {
		if e.state != removed {
			c.policy.Bypassed.Add(e.obj.hash, e.span())
		}
		c.discardLoad(e, l)
		c.mu.Unlock()
		return
	}
	if l.Scan != nil {
		c.policy.CountScanWrite(e.Length(), time.Now())
	}
	c.mu.Unlock()

	// The reader has its bytes, so the file need not be in the page cache.
	isServed := (lingered && consumed) || (l.Scattered && e.Length() >= minLingerSize)
	if isServed {
		if l.Class == fetch.Sending {
			time.Sleep(sendTime)
		}
		select {
		case c.writingDirect <- struct{}{}:
			l.direct = true
			defer func() { <-c.writingDirect }()
		default:
		}
	}
	c.persist(e, l)
}

// spill reports whether the data of a scan that bypasses the disk is written after all, because it
// cannot stay in memory for as long as the reader may need it. Unread data then counts as read-ahead on
// the disk. The caller holds c.mu.
func (c *Cache) spill(e *extent, l *load) bool {
	switch {
	case e.state == removed:
		return false
	case l.isConsumed(e):
		return !l.IsPassed() && !l.Scan.HasStopped(time.Now())
	case !e.referenced:
		c.space.MarkAhead(&e.Entry)
	}
	return true
}

// linger waits for as long as e should stay in memory for its reader. It returns false if e may not
// linger at all. The caller holds c.mu, which is released during the wait.
func (c *Cache) linger(e *extent, l *load) bool {
	hasReader := l.Scan != nil || l.Class == fetch.Sending
	savesCopies := hasReader && e.Length() >= minLingerSize
	if !savesCopies && !l.Bypasses() {
		return false
	}
	c.lingering += e.Length()
	defer func() { c.lingering -= e.Length() }()
	arrived := time.Now()
	for c.lingering <= c.sched.Memory.ForBulk() && e.state != removed && !c.closed {
		left := time.Until(c.policy.LingerDeadline(&l.Demand, l.Class, l.isConsumed(e), arrived))
		if left <= 0 || time.Since(arrived) > space.AheadGrace {
			break
		}
		c.awaitChange(l, min(left, c.policy.LingerTime))
	}
	return true
}

// awaitChange waits for a signal of l, for up to d. The caller holds c.mu, which is released meanwhile.
func (c *Cache) awaitChange(l *load, d time.Duration) {
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-l.changed:
	case <-time.After(d):
	case <-c.ctx.Done():
	}
}

// isConsumed reports whether a reader has reached the end of l's extent e. For the data of a send, any
// read is enough. The caller holds Cache.mu.
func (l *load) isConsumed(e *extent) bool {
	return e.ReadToEnd || (l.Class == fetch.Sending && e.referenced)
}

// noteConsumed is called after a read of e, and wakes its load l, which may be nil, if that may stop
// lingering. The caller holds Cache.mu.
func (l *load) noteConsumed(e *extent) {
	if l == nil {
		return
	}
	if !l.isConsumed(e) {
		return
	}
	l.JoinTrail(l.changed)
	if !l.awaitsTurn {
		l.changed.send()
	}
}

// signal wakes a goroutine. It has capacity 1.
type signal chan struct{}

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default:
	}
}
