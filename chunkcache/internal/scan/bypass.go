package chunkcache

import (
	"slices"
	"time"
)

// The cache is usually on the broker's disk, which is often slower than the store, and most scans
// read their data once. A scan therefore bypasses the disk in two cases:
//
//   - It is long: the running scans have together written longScan bytes, or one fetch for each reader
//     has as much. This does not apply with keepScans, and the data is cached when it is
//     scanned again.
//   - It exceeds the cache, which would drop its data before any reader could use it.
//
// No scan bypasses the disk while a second reader follows it.
const longScan = 64 << 20

// countScanWrite records that n bytes of a scan are written.
func (p *scanPolicy) countScanWrite(n int64, now time.Time) {
	wasShort := p.scanWrites < longScan
	p.scanWrites += n

	if wasShort && p.scanWrites >= longScan {
		for sc := range p.scans {
			p.decideBypass(sc, now)
		}
	}
}

// decideBypass decides whether a scan bypasses the disk from now on. It is called after each chunk that
// the scan reads.
func (p *scanPolicy) decideBypass(sc *scan, now time.Time) {
	sc.exceedsCache = sc.exceedsCache || p.exceedsCache(sc)
	oneRound := p.readerCount() * p.firstAnswer
	isLong := max(p.scanWrites, oneRound) >= longScan && !p.keepScans
	sc.bypass = (isLong || sc.exceedsCache) && !p.isFollowed(sc, now)
}

// exceedsCache reports whether a scan is larger than the cache. The cache cannot know where a reader
// will stop, so it waits until the scan has read a quarter of the budget.
//
// Concurrent scans count together, because a consumer reads many partitions, but none counts for
// more than sc itself. With a budget of 4 GiB, eight scans of 1 GiB exceed the cache after 128 MiB
// each, whereas a scan of 1 GiB beside one of 100 GiB does not.
func (p *scanPolicy) exceedsCache(sc *scan) bool {
	read, length := sc.read, sc.length()
	for other := range p.scans {
		if other != sc {
			read += min(other.read, sc.read)
			length += min(other.length(), sc.length())
		}
	}
	return read > p.diskBudget/4 && length > p.diskBudget
}

// isFollowed reports whether another reader will soon need the data that sc reads.
func (p *scanPolicy) isFollowed(sc *scan, now time.Time) bool {
	for other := range p.scans {
		if other != sc && p.leads(sc, other.object, other.off) {
			return true
		}
	}
	return now.Sub(sc.followedAt) < scanTimeout
}

// leads reports whether sc has passed position off of an object so recently that the cache can keep its
// data until a reader from there arrives.
func (p *scanPolicy) leads(sc *scan, object hash, off int64) bool {
	distance := p.diskBudget
	if sc.exceedsCache {
		distance /= 2 // the cache also gets what the second reader downloads
	}
	origin, passed := sc.origins[object]
	behind := sc.read - (origin + off)
	return passed && behind > 0 && behind <= distance
}

// noteRepeat marks a new download whose data has bypassed the disk before. If a reader waits for it, the
// scans ahead of that reader are cached at once. They would otherwise drop several more chunks until
// the reader counts as a scan.
func (p *scanPolicy) noteRepeat(d *demand, k class, object hash, r span, now time.Time) {
	d.again = p.bypassed.overlaps(object, r)
	if !d.again || k.isBackground() {
		return
	}

	for sc := range p.scans {
		if p.leads(sc, object, r.lo) {
			sc.followedAt = now
			sc.bypass = false
		}
	}
}

// bypasses reports whether sc, which may be nil, bypasses the disk.
func (sc *scan) bypasses() bool { return sc != nil && sc.bypass }

// bypasses reports whether d will be dropped instead of written.
func (d *demand) bypasses() bool {
	if !d.scan.bypasses() || d.keep {
		return false
	}
	return !d.again || d.scan.exceedsCache
}

// randomRun counts the bytes of large random reads since they last paused.
type randomRun struct {
	bytes int64
	last  time.Time
}

// bypassRandomRead reports whether a complete download bypasses the disk as part of a long run of large
// random reads, and records that. Such a run is treated like a long scan, because its writes cost a
// sixth of its speed.
func (p *scanPolicy) bypassRandomRead(d *demand, object hash, r span, now time.Time) bool {
	length := r.hi - r.lo
	isWanted := d.keep || p.keepScans
	if !d.scattered || length <= largeRead || isWanted {
		return false
	}

	run := &p.randomRun
	if now.Sub(run.last) >= scanTimeout {
		run.bytes = 0
	}
	run.bytes += length
	run.last = now

	// Adjacent reads share a batch, so an overlap at either end is no repetition.
	middle := r.lo + length/2
	isRepeated := p.bypassed.overlaps(object, span{middle, middle + 1})
	if run.bytes <= longScan || isRepeated {
		return false
	}
	p.bypassed.add(object, r)
	return true
}

const (
	// These limit what bypassed remembers. A scan leaves one span in each object, unless some of its
	// chunks were written. Random reads of 1 MiB leave up to about 256 in a GiB.
	maxBypassedObjects = 4 << 10
	maxBypassedSpans   = 256
)

// bypassed has the ranges of each object that were dropped instead of written, the oldest
// first. A forgotten range is only cached one scan later.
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
