package chunkcache

import (
	"slices"
	"time"
)

// The cache is usually on the broker's disk, which is often slower than the store, and most scans
// read their data once. A scan therefore bypasses the disk in two cases:
//
//   - It is long: the running scans have together written longScan bytes, or one fetch for each reader
//     has as much. This does not apply with Options.KeepScans, and the data is cached when it is
//     scanned again.
//   - It exceeds the cache, which would drop its data before any reader could use it.
//
// No scan bypasses the disk while a second reader follows it.
const longScan = 64 << 20

// countScanWrite records that n bytes of a scan are written. The caller holds c.mu.
func (c *Cache) countScanWrite(n int64) {
	wasShort := c.scanWrites < longScan
	c.scanWrites += n

	if wasShort && c.scanWrites >= longScan {
		for sc := range c.scans {
			c.decideBypass(sc)
		}
	}
}

// decideBypass decides whether a scan bypasses the disk from now on. It is called after each chunk that
// the scan reads. The caller holds c.mu.
func (c *Cache) decideBypass(sc *scan) {
	sc.exceedsCache = sc.exceedsCache || c.exceedsCache(sc)
	oneRound := c.readerCount() * c.opts.FirstAnswer
	isLong := max(c.scanWrites, oneRound) >= longScan && !c.opts.KeepScans
	sc.bypass = (isLong || sc.exceedsCache) && !c.isFollowed(sc)
}

// exceedsCache reports whether a scan is larger than the cache. The cache cannot know where a reader
// will stop, so it waits until the scan has read a quarter of the budget. The caller holds c.mu.
//
// Concurrent scans count together, because a consumer reads many partitions, but none counts for
// more than sc itself. With a budget of 4 GiB, eight scans of 1 GiB exceed the cache after 128 MiB
// each, whereas a scan of 1 GiB beside one of 100 GiB does not.
func (c *Cache) exceedsCache(sc *scan) bool {
	read, length := sc.read, sc.length()
	for other := range c.scans {
		if other != sc {
			read += min(other.read, sc.read)
			length += min(other.length(), sc.length())
		}
	}
	return read > c.space.budget/4 && length > c.space.budget
}

// isFollowed reports whether another reader will soon need the data that sc reads. The caller holds
// c.mu.
func (c *Cache) isFollowed(sc *scan) bool {
	for other := range c.scans {
		if other != sc && c.leads(sc, other.object, other.off) {
			return true
		}
	}
	return time.Since(sc.followedAt) < scanTimeout
}

// leads reports whether sc has passed position off of an object so recently that the cache can keep its
// data until a reader from there arrives. The caller holds c.mu.
func (c *Cache) leads(sc *scan, object hash, off int64) bool {
	distance := c.space.budget
	if sc.exceedsCache {
		distance /= 2 // the cache also gets what the second reader downloads
	}
	origin, passed := sc.origins[object]
	behind := sc.read - (origin + off)
	return passed && behind > 0 && behind <= distance
}

// noteRepeat marks a new load whose data has bypassed the disk before. If a reader waits for it, the
// scans ahead of that reader are cached at once. They would otherwise drop several more chunks until
// the reader counts as a scan. The caller holds c.mu.
func (c *Cache) noteRepeat(obj *object, l *load) {
	l.again = c.bypassed.overlaps(obj.hash, span{l.start, l.end})
	if !l.again || l.class.isBackground() {
		return
	}

	for sc := range c.scans {
		if c.leads(sc, obj.hash, l.start) {
			sc.followedAt = time.Now()
			sc.bypass = false
		}
	}
}

// bypasses reports whether sc, which may be nil, bypasses the disk.
func (sc *scan) bypasses() bool { return sc != nil && sc.bypass }

// bypasses reports whether l will be dropped instead of written. The caller holds Cache.mu.
func (l *load) bypasses() bool {
	if !l.scan.bypasses() || l.keep {
		return false
	}
	return !l.again || l.scan.exceedsCache
}

// staysInMemory reports whether l is expected to need no disk space before it is read. The caller
// holds c.mu.
func (c *Cache) staysInMemory(l *load) bool { return l.bypasses() || c.takesTurns(l) }

const (
	// These limit what bypassed remembers. A scan leaves one span in each object, unless some of its
	// chunks were written. Random reads of 1 MiB leave up to about 256 in a GiB.
	maxBypassedObjects = 4 << 10
	maxBypassedSpans   = 256
)

// bypassed has the ranges of each object that were dropped instead of written, the oldest
// first. A forgotten range is only cached one scan later. It is guarded by Cache.mu.
type bypassed map[hash]spans

// add records a range, and merges it with those that it touches.
func (b bypassed) add(object hash, added span) {
	list, known := b[object]
	if !known && len(b) >= maxBypassedObjects {
		for arbitrary := range b {
			delete(b, arbitrary)
			break
		}
	}

	list = slices.DeleteFunc(list, func(old span) bool {
		touches := old.lo <= added.hi && added.lo <= old.hi
		if touches {
			added = span{min(old.lo, added.lo), max(old.hi, added.hi)}
		}
		return touches
	})
	if len(list) == maxBypassedSpans {
		list = slices.Delete(list, 0, 1)
	}
	b[object] = append(list, added)
}

// overlaps reports whether any part of a range has bypassed the disk.
func (b bypassed) overlaps(object hash, s span) bool {
	return slices.ContainsFunc(b[object], func(old span) bool { return old.lo < s.hi && s.lo < old.hi })
}
