package chunkcache

import (
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
)

// advance reports a read of n bytes at off, which begins in the extent of g, to the scan policy, and
// carries out its decisions. The caller holds c.mu.
func (c *Cache) advance(g pinned, o Object, off, n int64) {
	obj := g.extent.obj
	if obj.streams == nil {
		obj.streams = c.policy.NewStreams(o.Key)
	}
	r := scan.Read{Object: obj.hash, Size: o.Size, Streams: obj.streams, Off: off, N: n, LowPriority: o.LowPriority, ReadsAll: o.ReadsAll}
	if l := g.load; l != nil {
		r.Source, r.Class, r.Waits = &l.Demand, l.Class, g.mustWait()
	}

	moved := c.policy.Advance(r, time.Now())
	s, sc := moved.Stream, moved.Scan
	if s != nil && s.Next >= o.Size {
		c.space.Backfills.End(obj)
	}
	if sc == nil {
		return
	}

	for _, passed := range moved.Passed {
		signal(passed.Changed).send()
	}
	if moved.Entered && o.Following != nil {
		c.loadFollowing(obj, o.Following, sc)
	}
	if skipped := obj.find(moved.Before); skipped != nil && skipped.End <= off { // the page cache had its end
		skipped.ReadToEnd = true
		skipped.unread.Take(moved.Before, off)
		skipped.load.noteConsumed(skipped)
	}

	c.preloadAfter(obj, s, off)
	c.fillWindow(obj, o, s)
	if sc.TakesTurns() && moved.IsNew {
		obj.adoptLoads(s)
	}
	if sc.TakesTurns() && r.Waits {
		c.expediteTurn(obj, off)
	}
}

// loadFollowing calls Object.Following in the background, and passes the result to sc.
func (c *Cache) loadFollowing(obj *object, following func() int64, sc *scan.Scan) {
	c.wg.Go(func() {
		n := following()
		c.mu.Lock()
		defer c.mu.Unlock()
		sc.SetFollowing(obj.hash, n)
	})
}

// fillWindow queues the fetches that the window of s lacks. At the end of the object, read-ahead
// continues in the next object. The caller holds c.mu.
func (c *Cache) fillWindow(obj *object, o Object, s *scan.Stream) {
	if c.health.isFailing() {
		return
	}
	within, beyond := c.policy.ExtendWindow(s, o.Size, o.Next != nil && !obj.readingNext)
	if beyond > 0 {
		c.readNextAhead(obj, o.Next, beyond, s.Scan)
	}
	if within.IsEmpty() {
		return
	}

	r := aheadRange{within, s.Scan}
	if t := c.cachedTable(obj, o.Size); t != nil {
		s.Ahead = c.readAhead(obj, o, t, r)
		return
	}
	call := c.loadTable(obj, o)
	call.ahead = append(call.ahead, r)
}

// aheadRange is a range of an object that is read ahead for a scan.
type aheadRange struct {
	fetch.Span
	scan *scan.Scan
}

// readAhead queues fetches for the missing data in about r. It returns the position that it reached,
// which is less than r.hi if addBackground rejected a fetch. The caller holds c.mu.
func (c *Cache) readAhead(obj *object, o Object, t *table, r aheadRange) int64 {
	defer c.dispatch()
	r.Lo = c.joinQueued(obj, r)
	for _, wanted := range c.policy.AheadSpans(r.scan, t.Table, r.Span) {
		missing := c.missing(obj, t, wanted.Lo, wanted.Hi)
		for _, g := range c.policy.SplitAhead(r.scan, t.Table, missing) {
			l := newLoad(o, t, g, fetch.Ahead)
			l.Scan = r.scan
			if !c.addBackground(obj, l) {
				return max(r.Lo, g.Lo)
			}
		}
	}
	return r.Hi
}

// pruneScans forgets the scans that have stopped. The caller holds c.mu.
func (c *Cache) pruneScans() {
	now := time.Now()
	c.policy.Refresh(c.lingering, now)

	// The read-ahead of a wide cache can be queued for minutes.
	for _, k := range []fetch.Class{fetch.Ahead, fetch.Deferred} {
		for _, j := range c.sched.Queued(k) {
			e := j.Owner.(*extent)
			if sc := e.load.Scan; sc.TakesTurns() && sc.HasStopped(now) {
				c.abort(e, errCanceled)
			}
		}
	}
}

// preloadAfter loads the file of the extent that follows the extent at off into the page cache, in
// the background. The kernel reads ahead only within a file, so a sequential reader would otherwise
// wait for the disk at the start of each file. The caller holds c.mu.
//
// Preloading raises the throughput of a sequential scan of chunks that are on disk, but not in the
// page cache, from 637 to 712 MiB/s.
func (c *Cache) preloadAfter(obj *object, s *scan.Stream, off int64) {
	if e := obj.find(off); e != nil {
		c.preloadAt(obj, s, e.End)
	}
}

// preloadAt is like preloadAfter for the extent at off itself.
func (c *Cache) preloadAt(obj *object, s *scan.Stream, off int64) {
	e := obj.find(off)
	if e == nil || e.state != stored || e.End <= s.Preloaded {
		return
	}
	s.Preloaded = e.End
	c.wg.Go(func() { c.disk.Preload(e.fileID()) })
}
