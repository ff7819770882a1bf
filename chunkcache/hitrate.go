package chunkcache

import (
	"cmp"
	"slices"
)

// maxSpans limits the unread ranges that an extent remembers. A scan needs few, even if its reads
// arrive out of order.
const maxSpans = 8

// span is the range [lo, hi) of an object.
type span struct{ lo, hi int64 }

// spans are ranges that do not overlap, in no order.
type spans []span

// take removes [lo, hi), and returns the number of bytes removed. Beyond maxSpans, it forgets the
// shortest range.
func (s *spans) take(lo, hi int64) (taken int64) {
	list := *s
	for i, old := range list {
		n := min(old.hi, hi) - max(old.lo, lo)
		if n <= 0 {
			continue
		}
		taken += n
		switch {
		case old.lo >= lo:
			list[i].lo += n
		case old.hi <= hi:
			list[i].hi -= n
		default:
			list[i].hi = lo
			list = append(list, span{hi, old.hi})
		}
	}
	list = slices.DeleteFunc(list, func(r span) bool { return r.lo == r.hi })
	if len(list) > maxSpans {
		slices.SortFunc(list, func(a, b span) int { return cmp.Compare(b.hi-b.lo, a.hi-a.lo) })
		list = list[:maxSpans]
	}
	*s = list
	return taken
}

// countBytes adds a successful read of n bytes at off to Stats.ReadBytes and Stats.HitBytes. Whether
// the read has waited does not suffice to tell a hit, because read-ahead keeps a scan of uncached
// data from waiting.
func (c *Cache) countBytes(key string, off, n int64, waited bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var hit int64
	if obj := c.byKey[key]; obj != nil {
		for _, e := range obj.extents[obj.at(off):] {
			if e.start >= off+n {
				break
			}
			lo := max(off, e.start)
			hi := min(off+n, e.end)
			hit += hi - lo - e.unread.take(lo, hi)
		}
	}
	if waited {
		hit = 0
	}
	c.readBytes += n
	c.hitBytes += hit
	c.opts.Metrics.Read(n, hit)
}
