package chunkcache

import (
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
)

// plan queues fetches for the parts of the n bytes at off that are neither cached nor being fetched.
// The caller holds c.mu.
func (c *Cache) plan(obj *object, o Object, t *table, off, n int64) {
	now := time.Now()
	if o.forLookup {
		c.policy.NoteSeek(obj.hash, obj.streams, off, now)
	}
	c.dropMisaligned(obj, t, off, off+n+c.policy.MinFetch(n))

	for pos := off; pos < off+n; {
		if e := obj.find(pos); e != nil {
			pos = e.End
			continue
		}

		lo, hi := t.Chunk(t.ChunkAt(pos))
		plan := c.policy.PlanMiss(scan.Miss{
			Streams: obj.streams, Off: off, N: n, Pos: pos,
			RandomAccess: o.RandomAccess, IsLookup: o.forLookup,
			Gap: obj.gap(pos, o.Size), RangesInChunk: obj.at(hi) - obj.at(lo), ReadInOrder: obj.wasReadUpTo(pos),
		}, t.Table, now)

		l := newLoad(o, t, plan.First, classOf(o))
		l.Scattered = plan.Fill.IsEmpty()
		c.add(obj, l)
		if !plan.Remainder.IsEmpty() {
			l = newLoad(o, t, plan.Remainder, fetch.Imminent)
			c.add(obj, l)
		}
		l.fill = plan.Fill // the rest of the chunk follows the last GET
		pos = plan.First.Hi
	}
}

// dropMisaligned prepares a fetch of the batches that overlap [lo, hi). It drops the extents in and
// next to these batches whose borders are not batch boundaries of the current index, because data
// fetched between such extents could not be verified. The caller holds c.mu.
func (c *Cache) dropMisaligned(obj *object, t *table, lo, hi int64) {
	lo, hi = t.Floor(lo), t.Ceil(hi)
	var misaligned, drop []*extent
	for i := max(0, obj.at(lo)-1); i < len(obj.extents) && obj.extents[i].Start <= hi; i++ {
		if e := obj.extents[i]; e.state >= stored && !(t.CanBorder(e.Start) && t.CanBorder(e.End)) {
			misaligned = append(misaligned, e)
		}
	}
	obj.users++ // the caller still needs obj
	for _, e := range misaligned {
		if e.state == inMemory {
			c.release(e)
			continue
		}
		c.remove(e)
		drop = append(drop, e)
	}
	obj.users--
	if len(drop) > 0 {
		c.wg.Go(func() { c.dispose(drop) })
	}
}

// missing returns the ranges to fetch so that the batches that overlap [lo, hi) are cached. It first
// drops misaligned extents, so the ranges consist of whole batches. The caller holds c.mu.
func (c *Cache) missing(obj *object, t *table, lo, hi int64) []fetch.Span {
	if lo >= hi {
		return nil
	}
	c.dropMisaligned(obj, t, lo, hi)
	return obj.gaps(t.Floor(lo), t.Ceil(hi))
}

// fillChunk queues fetches for the missing parts of the chunks around a read. Brokers read forward,
// so the part before the read is fetched only after the part that follows it has arrived. The
// caller holds c.mu.
func (c *Cache) fillChunk(obj *object, l *load) {
	if c.health.isFailing() || c.policy.IsForTurn(&l.Demand, l.Class) {
		return
	}
	t := l.table
	for k := t.ChunkAt(l.fill.Lo); k <= t.ChunkAt(l.fill.Hi-1); k++ {
		lo, hi := t.Chunk(k)
		var after []fetch.Span
		if !l.fillsAfter { // or a cache smaller than the chunk would fetch it endlessly
			after = c.missing(obj, t, max(lo, l.fill.Lo), hi)
		}
		for _, g := range after {
			rest := newLoad(l.object, t, g, fetch.Filling)
			rest.fill, rest.fillsAfter, rest.Scan = l.fill, true, l.Scan
			c.addBackground(obj, rest)
		}
		if len(after) > 0 || l.Scan.Bypasses() { // such a scan has dropped the part before the read
			continue
		}
		for _, g := range c.missing(obj, t, lo, min(hi, l.fill.Lo)) {
			c.addBackground(obj, newLoad(l.object, t, g, fetch.Ahead))
		}
	}
}

// addBackground queues a fetch for which no reader waits. It returns false if the data would need disk
// space, and there is too much unread read-ahead or there are too many cold readers. The caller holds
// c.mu.
func (c *Cache) addBackground(obj *object, l *load) bool {
	c.classify(obj, l)
	switch {
	case l.transient:
	case obj.cold && c.space.TooManyCold():
		return false
	case l.Class.IsSpeculative() && !c.space.AheadFits(obj.cold, l.length()):
		return false
	}
	c.add(obj, l)
	return true
}
