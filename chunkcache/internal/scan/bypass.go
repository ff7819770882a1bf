package scan

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// The cache is usually on the broker's disk, which is often slower than the store, and most scans
// read their data once. A scan therefore bypasses the disk in two cases:
//
//   - It is long: the running scans have together written longScan bytes, or one fetch for each reader
//     has as much. This does not apply with KeepScans, and the data is cached when it is
//     scanned again.
//   - It exceeds the cache, which would drop its data before any reader could use it.
//
// Neither bypasses the disk while a second reader follows it. A scan with Read.ReadsAll always does.
const longScan = 64 << 20

// CountScanWrite records that n bytes of a scan are written.
func (p *Policy) CountScanWrite(n int64, now time.Time) {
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
func (p *Policy) decideBypass(sc *Scan, now time.Time) {
	sc.exceedsCache = sc.exceedsCache || p.exceedsCache(sc)
	oneRound := p.ReaderCount() * p.FirstAnswer
	isLong := max(p.scanWrites, oneRound) >= longScan && !p.KeepScans
	sc.bypass = (isLong || sc.exceedsCache) && !p.isFollowed(sc, now)
}

// exceedsCache reports whether a scan is larger than the cache. The cache cannot know where a reader
// will stop, so it waits until the scan has read a quarter of the budget.
//
// Concurrent scans count together, because a consumer reads many partitions, but none counts for
// more than sc itself. With a budget of 4 GiB, eight scans of 1 GiB exceed the cache after 128 MiB
// each, whereas a scan of 1 GiB beside one of 100 GiB does not.
func (p *Policy) exceedsCache(sc *Scan) bool {
	read, length := sc.read, sc.length()
	for other := range p.scans {
		if other != sc {
			read += min(other.read, sc.read)
			length += min(other.length(), sc.length())
		}
	}
	return read > p.DiskBudget/4 && length > p.DiskBudget
}

// isFollowed reports whether another reader will soon need the data that sc reads.
func (p *Policy) isFollowed(sc *Scan, now time.Time) bool {
	for other := range p.scans {
		if other != sc && p.leads(sc, other.object, other.off) {
			return true
		}
	}
	return now.Sub(sc.followedAt) < scanTimeout
}

// leads reports whether sc has passed position off of an object so recently that the cache can keep its
// data until a reader from there arrives.
func (p *Policy) leads(sc *Scan, object fetch.Hash, off int64) bool {
	distance := p.DiskBudget
	if sc.exceedsCache {
		distance /= 2 // the cache also gets what the second reader downloads
	}
	origin, passed := sc.origins[object]
	behind := sc.read - (origin + off)
	return passed && behind > 0 && behind <= distance
}

// NoteRepeat marks a new download whose data has bypassed the disk before. If a reader waits for it, the
// scans ahead of that reader are cached at once. They would otherwise drop several more chunks until
// the reader counts as a scan.
func (p *Policy) NoteRepeat(d *Demand, k fetch.Class, object fetch.Hash, r fetch.Span, now time.Time) {
	d.again = p.Bypassed.overlaps(object, r)
	if !d.again || k.IsBackground() {
		return
	}

	for sc := range p.scans {
		if p.leads(sc, object, r.Lo) {
			sc.followedAt = now
			sc.bypass = false
		}
	}
}

// Bypasses reports whether sc, which may be nil, bypasses the disk.
func (sc *Scan) Bypasses() bool { return sc != nil && (sc.bypass || sc.readsAll) }

// Bypasses reports whether d will be dropped instead of written.
func (d *Demand) Bypasses() bool {
	if !d.Scan.Bypasses() {
		return false
	}
	return d.Scan.readsAll || (!d.Keep && (!d.again || d.Scan.exceedsCache))
}

// randomRun counts the bytes of large random reads since they last paused.
type randomRun struct {
	bytes int64
	last  time.Time
}

// BypassRandomRead reports whether a complete download bypasses the disk as part of a long run of large
// random reads, and records that. Such a run is treated like a long scan, because its writes cost a
// sixth of its speed.
func (p *Policy) BypassRandomRead(d *Demand, object fetch.Hash, r fetch.Span, now time.Time) bool {
	length := r.Hi - r.Lo
	isWanted := d.Keep || p.KeepScans
	if !d.Scattered || length <= largeRead || isWanted {
		return false
	}

	run := &p.randomRun
	if now.Sub(run.last) >= scanTimeout {
		run.bytes = 0
	}
	run.bytes += length
	run.last = now

	// Adjacent reads share a batch, so an overlap at either end is no repetition.
	middle := r.Lo + length/2
	isRepeated := p.Bypassed.overlaps(object, fetch.Span{Lo: middle, Hi: middle + 1})
	if run.bytes <= longScan || isRepeated {
		return false
	}
	p.Bypassed.Add(object, r)
	return true
}

const (
	// These limit what Bypassed remembers. A scan leaves one span in each object, unless some of its
	// chunks were written. Random reads of 1 MiB leave up to about 256 in a GiB.
	maxBypassedObjects = 4 << 10
	maxBypassedSpans   = 256
)

// Bypassed has the ranges of each object that were dropped instead of written, the oldest
// first. A forgotten range is only cached one scan later.
type Bypassed map[fetch.Hash]fetch.Spans

// Add records a range, and merges it with those that it touches.
func (b Bypassed) Add(object fetch.Hash, added fetch.Span) {
	list, known := b[object]
	if !known && len(b) >= maxBypassedObjects {
		for arbitrary := range b {
			delete(b, arbitrary)
			break
		}
	}

	list = slices.DeleteFunc(list, func(old fetch.Span) bool {
		touches := old.Lo <= added.Hi && added.Lo <= old.Hi
		if touches {
			added = fetch.Span{Lo: min(old.Lo, added.Lo), Hi: max(old.Hi, added.Hi)}
		}
		return touches
	})
	if len(list) == maxBypassedSpans {
		list = slices.Delete(list, 0, 1)
	}
	b[object] = append(list, added)
}

// overlaps reports whether any part of a range has bypassed the disk.
func (b Bypassed) overlaps(object fetch.Hash, s fetch.Span) bool {
	return slices.ContainsFunc(b[object], func(old fetch.Span) bool { return old.Lo < s.Hi && s.Lo < old.Hi })
}
