package chunkcache

import (
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/internal/objstore"
)

// classOf returns the class of a fetch for which a reader of o waits.
func classOf(o Object) fetch.Class {
	switch {
	case o.forLookup:
		return fetch.Lookup
	case o.LowPriority:
		return fetch.Yielding
	}
	return fetch.Waiting
}

// isDeferrable reports whether a new load fetches ahead of a reader with a low priority.
func (l *load) isDeferrable() bool {
	hasLowPriority := l.object.LowPriority || (l.Scan != nil && l.Scan.LowPriority)
	return hasLowPriority && (l.Class == fetch.Filling || l.Class == fetch.Ahead)
}

// errCanceled ends a load that was canceled before it started, because no reader was waiting for it
// or a lookup needed a part of it first. A reader that does wait for it requests its range again.
var errCanceled = errors.New("fetch canceled before it started")

// add creates an extent and queues its load. The range must be free. The caller holds c.mu.
func (c *Cache) add(obj *object, l *load) *extent {
	e := c.newExtent(obj, l)
	obj.loads++
	obj.table = l.table
	if l.isDeferrable() {
		l.Class = fetch.Deferred
	}
	l.Due = c.policy.NextTurn(l.Scan)
	c.sched.Enqueue(&l.Job)
	c.cancelOldest(l.Class)
	return e
}

// newExtent inserts the extent of a load into its object. The caller holds c.mu.
func (c *Cache) newExtent(obj *object, l *load) *extent {
	c.nonce++
	e := makeExtent(obj, l.start, l.end, c.nonce)
	e.load = l
	e.Cold = obj.cold
	e.Accessed = time.Now().UnixNano()
	e.unread = fetch.Spans{e.span()}
	if !obj.insert(e) {
		panic(fmt.Sprintf("chunkcache: %s: [%d, %d) is taken", obj.dir, l.start, l.end))
	}

	l.Owner = e
	l.settled = make(chan struct{})
	l.changed = make(signal, 1)
	l.object.Cold = nil
	l.object.Following = nil
	l.object.Next = nil // these are specific to one reader

	c.classify(obj, l)
	if l.Class.IsSpeculative() && !l.transient {
		c.space.MarkAhead(&e.Entry)
	}
	return e
}

// classify asks the policy whether a new load is meant for the disk. The caller holds c.mu.
func (c *Cache) classify(obj *object, l *load) {
	c.policy.NoteRepeat(&l.Demand, l.Class, obj.hash, fetch.Span{Lo: l.start, Hi: l.end}, time.Now())
	l.transient = c.policy.StaysInMemory(&l.Demand, l.Class)
}

// cancelOldest cancels the oldest queued load of a background class if too many are queued. The
// caller holds c.mu.
func (c *Cache) cancelOldest(k fetch.Class) {
	if j := c.sched.Surplus(k, int(c.policy.ReaderCount())); j != nil {
		c.abort(j.Owner.(*extent), errCanceled)
	}
}

// promote makes a queued load as urgent as a reader of class k. The caller holds c.mu.
func (c *Cache) promote(e *extent, k fetch.Class) {
	if c.sched.Promote(&e.load.Job, k) {
		c.dispatch()
	}
}

// abandon is called by a reader that stops waiting for [lo, hi) of an object. Queued fetches in
// that range for which no other reader waits become background fetches. Running fetches continue.
func (c *Cache) abandon(key string, lo, hi int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	obj := c.byKey[key]
	if obj == nil {
		return
	}
	var left []*extent
	for _, e := range obj.within(lo, hi) {
		if e.state == queued && !e.load.Class.IsBackground() && e.Pins == 0 {
			left = append(left, e)
		}
	}
	for _, e := range left {
		c.sched.Demote(&e.load.Job)
		c.cancelOldest(e.load.Class)
	}
	if len(left) > 0 {
		c.dispatch() // a smaller fetch behind them may be able to start now
	}
}

// abort removes a queued extent and ends its load with err. The caller holds c.mu.
func (c *Cache) abort(e *extent, err error) {
	c.sched.Dequeue(&e.load.Job)
	c.loadEnded(e.obj)
	l := e.load
	c.remove(e)
	c.unref(l)
	l.finish(err)
	close(l.settled)
}

// cancelQueued cancels the load of e, so that its range can be divided differently. The caller holds
// c.mu.
func (c *Cache) cancelQueued(e *extent) {
	e.obj.users++ // the caller still needs e.obj
	c.abort(e, errCanceled)
	e.obj.users--
}

// dispatch starts the queued fetches that may start now. The caller holds c.mu.
func (c *Cache) dispatch() {
	for !c.closed {
		j, delay := c.sched.Next(time.Now())
		if j == nil {
			c.throttled.Store(delay.Throttled)
			if delay.RetryAfter > 0 {
				c.dispatchLater(delay.RetryAfter)
			}
			return
		}

		e := j.Owner.(*extent)
		if e.state != removed { // a removed extent is still fetched if readers wait for it
			e.state = running
		}
		e.load.urgency = objstore.NewUrgency(e.load.priority())
		c.wg.Go(func() { c.run(e) })
	}
}

// recentLatency returns the store's latency in the latest fetch.
func (c *Cache) recentLatency() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latency
}

// run fetches one extent and stores it.
func (c *Cache) run(e *extent) {
	growStack()

	l := e.load
	defer close(l.settled)
	hasSpace := l.transient || c.reserve(e, l.Class.IsBackground())
	if !hasSpace && l.Class.IsBackground() && c.cancelUnpinned(e) {
		return
	}
	err := c.Monitor(l.object.Key, func(objstore.Store) error { return c.fetch(c.ctx, l) })
	if err != nil && c.ctx.Err() != nil {
		err = ErrClosed
	}
	c.mu.Lock()
	c.freeSlot(e)
	if err != nil {
		c.discardLoad(e, l)
		c.mu.Unlock()
		l.finish(err)
		return
	}
	if again := c.space.NoteFetch(&e.Entry, time.Now()); again > 0 {
		c.opts.Metrics.Refetched(again)
	}
	c.latency = l.latency
	c.sched.Link.Fetched(l.latency, l.transfer, float64(l.length())/float64(c.opts.ChunkSize))
	if !l.fill.IsEmpty() && e.state == running {
		c.fillChunk(e.obj, l)
	}
	c.dispatch()
	c.mu.Unlock()
	l.finish(nil)
	c.settle(e, l)
}

// growStack gives a new goroutine the stack that a request of a store's SDK needs. The stack would
// otherwise be copied several times while it is deep, which takes a third of the CPU time of a small GET.
//
//go:noinline
func growStack() {
	var frame [40 << 10]byte
	runtime.KeepAlive(&frame)
}

// discardLoad removes an extent that has started and will have no file. The caller holds c.mu.
func (c *Cache) discardLoad(e *extent, l *load) {
	c.sched.SendWindow.Leave(&l.Job)
	c.space.Unreserve(&e.Entry)
	if e.state != removed {
		c.remove(e)
	}
	c.unref(l)
	c.dispatch()
}

// cancelUnpinned ends a background load for which the cache has no space. It returns false if a
// reader has begun to wait for the load.
func (c *Cache) cancelUnpinned(e *extent) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.Pins > 0 {
		return false
	}
	c.freeSlot(e)
	c.discardLoad(e, e.load)
	return true
}

// freeSlot stops counting e as a running fetch. The caller holds c.mu.
func (c *Cache) freeSlot(e *extent) {
	c.sched.Finish(&e.load.Job, e.End-e.load.ready)
	c.loadEnded(e.obj)
}

// loadEnded decrements the number of loads of obj. The caller holds c.mu.
func (c *Cache) loadEnded(obj *object) {
	obj.loads--
	if obj.loads == 0 {
		obj.table = nil
	}
}

// unref drops one reference to l's buffer, and reports whether that has freed the buffer. The caller
// holds c.mu.
func (c *Cache) unref(l *load) (freed bool) {
	l.refs--
	if l.refs > 0 {
		return false
	}
	c.sched.FreeMemory(&l.Job)
	if l.buf != nil {
		c.buffers.put(l.memory)
		l.memory, l.buf = nil, nil
	}
	return true
}

// refreshMemory applies Options.BufferLimiter.
func (c *Cache) refreshMemory() {
	limit := c.opts.Buffers
	if c.opts.BufferLimiter != nil {
		share := c.opts.BufferLimiter.BufferLimit(c.buffers.mapped())
		limit = min(limit, max(share, 2*c.opts.ChunkSize))
	}
	c.buffers.setLimit(limit)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sched.Memory.Limit = limit
	c.policy.Memory, c.policy.AheadMemory = limit, c.sched.Memory.ForBulk()
	c.dispatch()
}
