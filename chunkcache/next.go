package chunkcache

import (
	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
)

// readNextAhead reads ahead into the objects that follow obj, for a scan that approaches the end of
// obj. Object.Next is called in the background, so that the reader does not wait for it. The caller
// holds c.mu.
func (c *Cache) readNextAhead(obj *object, next func() (Object, bool), bytes int64, sc *scan.Scan) {
	obj.readingNext = true
	obj.users++
	cold := obj.cold
	limit, isTentative := c.policy.Crossing(sc, bytes)

	c.wg.Go(func() {
		for objects, passed := 1, int64(0); next != nil; objects++ {
			o, ok := next()
			if !ok {
				break
			}

			c.mu.Lock()
			if isTentative {
				c.policy.NoteSuccessor(o.Key, sc)
			} else {
				c.readAheadInto(o, c.policy.RoundAhead(sc, bytes-passed), sc, cold)
			}
			// Each object may need a request for its index, and those requests are not queued.
			isFull := objects >= c.sched.Concurrency
			c.mu.Unlock()

			passed += o.Size
			if isFull || passed >= limit {
				break
			}
			next = o.Next
		}

		c.mu.Lock()
		defer c.mu.Unlock()
		obj.readingNext = false
		obj.users--
		c.forgetIfUnused(obj)
	})
}

// readAheadInto reads ahead the first bytes of an object. The caller holds c.mu, which is released
// while readAheadInto waits.
func (c *Cache) readAheadInto(o Object, bytes int64, sc *scan.Scan, cold bool) {
	obj := c.byKey[o.Key]
	for obj == nil || obj.dirScan != nil {
		if c.closed || c.registerObject(c.ctx, o.Key) != nil {
			return
		}
		obj = c.byKey[o.Key]
	}
	if c.closed || c.policy.HasOwnScan(obj.hash) {
		c.forgetIfUnused(obj)
		return
	}
	if len(obj.extents) == 0 {
		obj.cold = cold // the object has no reader of its own yet
	}
	until := min(bytes, o.Size)
	if obj.streams == nil {
		obj.streams = new(scan.Streams)
	}
	stream := obj.streams.Expect(until, sc)
	if stream != nil { // the first extent may be short, so the second is preloaded too
		c.preloadAt(obj, stream, 0)
		c.preloadAfter(obj, stream, 0)
	}
	if t := c.cachedTable(obj, o.Size); t != nil {
		obj.users++ // keeps obj registered even if nothing is fetched
		until = c.readAhead(obj, o, t, aheadRange{fetch.Span{Lo: 0, Hi: until}, sc})
		if stream != nil {
			stream.Ahead = until
		}
		obj.users--
		c.forgetIfUnused(obj)
		return
	}
	call := c.loadTable(obj, o)
	call.ahead = append(call.ahead, aheadRange{fetch.Span{Lo: 0, Hi: until}, sc})
}
