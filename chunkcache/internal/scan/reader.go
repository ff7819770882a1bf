package scan

import (
	"cmp"
	"maps"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

const (
	// scanTimeout is the time without a read after which a scan counts as stopped.
	scanTimeout = 5 * time.Second
	// maxTrail is how many bytes stay in memory behind a scan that bypasses the disk. They cover the
	// kernel's read-ahead, which the reader has not consumed, and a send that fails and is repeated.
	maxTrail = 4 << 20
)

// Scan is a sequential reader, which has one stream in each object that it passes.
type Scan struct {
	window    int64     // chunks to read ahead
	entered   time.Time // when the reader last finished a chunk
	enteredAt int64     // the value of turns.read at that time
	rivals    int64     // bytes that all scans have read for each byte of that chunk; 0 if unknown
	ranges
	turns    *turns
	lastRead time.Time
	// LowPriority is that of the last read that waited. Other reads need not set that.
	LowPriority bool
	readsAll    bool // see Read.ReadsAll

	read      int64      // bytes so far, in all objects
	first     fetch.Hash // the object in which the scan was established
	object    fetch.Hash // the current object
	off, size int64      // the position in that object, and its size
	following int64      // the size of the objects after that one
	// origins has the value that read had, or would have had, at the start of each recent object.
	origins map[fetch.Hash]int64

	bypass       bool         // data that the reader has consumed is not written to the disk
	exceedsCache bool         // the cache would drop the data before any reader could use it
	followedAt   time.Time    // when another reader last waited for data that this scan had dropped
	trail        []TrailEntry // downloads that linger behind the reader, the oldest first
	trailSize    int64        // in bytes
}

// TrailEntry stands for a download with the given Demand.trailEnd. A pointer would keep that download
// in memory after the scan has stopped.
type TrailEntry struct {
	end     int64
	Changed chan struct{} // with which the caller wakes the download
}

// newScan returns the scan of a reader that has read some bytes.
func (p *Policy) newScan(read int64, now time.Time) *Scan {
	return &Scan{
		window: 1, entered: now, enteredAt: p.turns.read, turns: &p.turns,
		read: read, origins: map[fetch.Hash]int64{}, trailSize: p.trailSize(),
	}
}

// trailSize returns the size of a new scan's trail.
func (p *Policy) trailSize() int64 { return min(maxTrail, p.Memory/4) }

// chunks returns the size of the window together with the current chunk.
func (sc *Scan) chunks() int64 { return sc.window + 1 }

// length returns the bytes that the scan will have read if it continues to the end.
func (sc *Scan) length() int64 { return sc.read + sc.size - sc.off + sc.following }

// HasStopped reports whether the reader has paused for longer than the timeout.
func (sc *Scan) HasStopped(now time.Time) bool { return now.Sub(sc.lastRead) >= sc.turns.timeout }

// isEstablished reports whether a reader has read more than a broker does for a seek.
func (p *Policy) isEstablished(sc *Scan) bool { return sc.readsAll || sc.read >= p.ChunkSize/2 }

// moveScan records that r has advanced a scan by n bytes, and reports whether the scan has entered the
// object of r.
func (p *Policy) moveScan(sc *Scan, r Read, n int64, now time.Time) (entered bool) {
	sc.read += n
	sc.off, sc.size = r.Off+r.N, r.Size
	sc.lastRead = now
	p.turns.read += n
	p.turns.reads++
	p.turns.lastRead = now

	isAtEnd := sc.off >= sc.size
	counts := p.isEstablished(sc) || p.isWide()
	if counts || isAtEnd {
		delete(p.turns.seeks, r.Object)
	}
	if !counts {
		return false
	}

	entered = sc.object != r.Object
	if entered {
		p.enterObject(sc, r.Object)
	}
	if len(p.scans) == 0 {
		p.scanWrites = 0
	}
	p.scans[sc] = struct{}{}
	if isAtEnd && sc.following == 0 {
		delete(p.scans, sc)
	}
	return entered
}

// enterObject moves a scan to another object.
func (p *Policy) enterObject(sc *Scan, object fetch.Hash) {
	maps.DeleteFunc(sc.origins, func(h fetch.Hash, origin int64) bool {
		return h != sc.object && sc.read-origin > p.DiskBudget
	})
	sc.first = cmp.Or(sc.first, object)
	sc.object = object
	sc.origins[object] = sc.read - sc.off
	sc.following = max(0, sc.following-sc.size)
}

// SetFollowing records how many bytes follow an object, unless sc has left that object.
func (sc *Scan) SetFollowing(object fetch.Hash, bytes int64) {
	if sc.object == object {
		sc.following = bytes
	}
}

// shortenTrail removes and returns the downloads that are more than trailSize behind the reader.
func (sc *Scan) shortenTrail() (passed []TrailEntry) {
	n := 0
	for n < len(sc.trail) && sc.trail[n].end <= sc.read {
		n++
	}
	passed, sc.trail = sc.trail[:n], sc.trail[n:]
	return passed
}

// HasOwnScan reports whether a scan has begun in object, and is still there. The readers of a log have then
// probably divided its objects among themselves, as parallel jobs do.
func (p *Policy) HasOwnScan(object fetch.Hash) bool {
	for sc := range p.scans {
		if sc.first == object && sc.object == object {
			return true
		}
	}
	return false
}

// isLeaving reports whether sc has just reached the end of its object. Otherwise a read at the start of
// the next object belongs to another reader.
func (sc *Scan) isLeaving(now time.Time) bool {
	return sc.size-sc.off <= min(slack, sc.size/8) && !sc.HasStopped(now)
}
