package chunkcache

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
)

// turnEnd is the time without a read after which a turn is over. READs can overtake each other.
const turnEnd = 30 * time.Millisecond

// largestHeader is the size in bytes of the largest direct read of a batch header.
const largestHeader = 64

// adoptLoads gives the new scan of s the loads from which it has read so far. The caller holds Cache.mu.
func (o *object) adoptLoads(s *scan.Stream) {
	for _, e := range o.within(s.From, s.Next) {
		if l := e.load; l != nil {
			l.NoteReader(s.Scan, l.Class)
		}
	}
}

// expediteTurn is called when a scan's turn has come before its data. The rest of the fetch is then
// requested at once, instead of one READ after the other. The caller holds c.mu.
func (c *Cache) expediteTurn(obj *object, off int64) {
	for _, e := range obj.within(off, off+c.policy.FirstAnswer) {
		if e.state == queued && e.load.Class == fetch.Ahead {
			c.sched.Requeue(&e.load.Job, fetch.Imminent)
		}
	}
	c.dispatch()
}

// joinQueued cancels the read-ahead that ends where r begins, if it has not started and is smaller than a
// turn, and returns where both together begin. The small steps of one turn then need only one GET. The
// caller holds c.mu.
func (c *Cache) joinQueued(obj *object, r aheadRange) int64 {
	e := obj.find(r.Lo - 1)
	if !r.scan.TakesTurns() || e == nil || e.state != queued {
		return r.Lo
	}
	if e.load.Scan != r.scan || e.load.Class != fetch.Ahead || e.Length() >= c.policy.FirstAnswer {
		return r.Lo
	}
	c.cancelQueued(e)
	return e.Start
}

// awaitTurn keeps a complete load of a wide cache in memory until its reader has consumed it, and
// reports whether that has happened. The caller holds c.mu, which is released during the wait.
func (c *Cache) awaitTurn(e *extent, l *load) (consumed bool) {
	c.lingering += e.Length()
	defer func() { c.lingering -= e.Length() }()
	if c.lingering > c.sched.Memory.ForClass(fetch.Imminent) {
		return false
	}

	l.awaitsTurn = true
	isExpected := c.policy.Expectation(&l.Demand, time.Now())
	for e.state != removed && !c.closed && !l.Keep && isExpected(time.Now()) {
		wait := time.Second // for a change of the timeout
		switch sinceRead := time.Since(time.Unix(0, e.Accessed)); {
		case !e.referenced:
		case e.Pins > 0 || sinceRead < turnEnd:
			wait = turnEnd
		case c.endTurn(e, l):
			return true
		}
		l.isIdle = wait > turnEnd
		c.awaitChange(l, wait)
	}
	return false
}

// beginTurn is called for each read of n bytes of l. It wakes awaitTurn once for each turn, and not for the
// headers that every fetch reads. The caller holds Cache.mu.
func (l *load) beginTurn(n int64) {
	if l.isIdle && n > largestHeader {
		l.isIdle = false
		l.changed.send()
	}
}

// isDelivered reports whether a reader has got the last byte of e. A read that has timed out does not
// count. The caller holds Cache.mu.
func (e *extent) isDelivered() bool {
	return !slices.ContainsFunc(e.unread, func(s fetch.Span) bool { return s.Hi == e.End })
}

// endTurn is called after a turn that has read from e. It reports whether e is no longer needed, which it
// also is once a copy has its remaining batches. The caller holds c.mu.
func (c *Cache) endTurn(e *extent, l *load) bool {
	if l.Scan == nil {
		return e.isDelivered()
	}
	rest := c.policy.RestToKeep(&l.Demand, l.table.Table, e.obj.hash, e.span())
	switch {
	case rest.IsEmpty():
		return true
	case rest.Lo == e.Start:
		return false
	}
	c.keepOnlyRest(e, l, rest.Lo)
	return true
}

// keepOnlyRest replaces e by its batches from start on. The caller holds c.mu.
func (c *Cache) keepOnlyRest(e *extent, l *load, start int64) {
	obj := e.obj
	c.policy.Bypassed.Add(obj.hash, fetch.Span{Lo: e.Start, Hi: start})
	obj.users++
	c.remove(e)
	rest := newLoad(l.object, l.table, fetch.Span{Lo: start, Hi: e.End}, fetch.Ahead)
	rest.Scan = l.Scan
	kept := c.newExtent(obj, rest)
	obj.users--

	kept.state = running
	c.sched.TakeMemory(&rest.Job)
	c.allocate(rest)
	copy(rest.buf, l.buf[start-e.Start:])
	rest.publish(rest.end)
	rest.finish(nil)

	c.wg.Go(func() {
		defer close(rest.settled)
		c.settle(kept, rest)
	})
}
