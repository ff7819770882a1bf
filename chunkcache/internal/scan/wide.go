package scan

import (
	"maps"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// A consumer of many partitions reads them in turn, one fetch of about FirstAnswer bytes at a time. The
// cache is wide while the memory lacks the smallest window of chunks for each such reader. The readers
// then divide the memory, instead of going through the disk. With Kafka's sizes and 512 MiB:
//
//	readers          16   64   200   1,000
//	MiB read ahead   8    2    1     1
//	MiB in a GET     8    2    0.5   1, in steps of 0.125 that join while they are queued
//
// A thousand readers do not fit. Each queues its next fetch during its turn, and the queue advances as
// memory is freed. The downloads therefore run in the order in which the turns come.
const (
	// timePerTurn is how long a slow consumer may take for each partition, and maxTurnTimeout for all.
	timePerTurn    = time.Second
	maxTurnTimeout = 2 * time.Minute
	// maxPause is how long such a consumer may take for one response.
	maxPause = 45 * time.Second
	// maxStarved is the number of seconds for which readers wait before paused ones lose their memory.
	maxStarved = 3
)

// turns is what the cache knows about readers that take turns.
type turns struct {
	seeks              map[fetch.Hash]time.Time // objects that a reader has entered, but without an established scan
	timeout            time.Duration            // after which a reader counts as stopped
	read               int64                    // bytes of all scans
	lastSeek, lastRead time.Time
	lowPriority        int64 // the number of such scans at the last refresh
	// waits and reads count the scans' reads since the last refresh. starved counts the consecutive
	// refreshes at which a quarter of them had waited although the memory was full.
	waits, reads, starved int
}

// ReaderCount returns the number of readers that share the memory.
func (p *Policy) ReaderCount() int64 { return int64(len(p.scans) + len(p.turns.seeks)) }

// isWide is described above. It concerns all readers, whereas TakesTurns concerns one: a fast scan
// keeps its window in a wide cache.
func (p *Policy) isWide() bool { return p.exceedMemory(p.ReaderCount()) }

func (p *Policy) exceedMemory(readers int64) bool {
	each := (minWindow+1)*p.ChunkSize + p.trailSize()
	return readers > 1 && readers*each > p.AheadMemory
}

// NoteSeek records that a reader begins at off.
func (p *Policy) NoteSeek(object fetch.Hash, s *Streams, off int64, now time.Time) {
	if !s.hasScanNear(off, now) {
		p.turns.seeks[object] = now
		p.turns.lastSeek = now
	}
}

// ranges is the size of a scan's read-ahead, and the least size of its GETs. Both are 0 if the scan has
// a window of whole chunks.
type ranges struct{ reach, step int64 }

// TakesTurns reports whether sc, which may be nil, has ranges.
func (sc *Scan) TakesTurns() bool { return sc != nil && sc.step > 0 }

// rivalsOf returns how many bytes all readers read for each byte of sc. At equal speeds, that is the
// number of readers. A measurement counts only if it shows a much faster reader, so that the partitions
// of one consumer stay in order.
func (p *Policy) rivalsOf(sc *Scan) int64 {
	readers := p.ReaderCount()
	if !sc.LowPriority {
		readers -= p.turns.lowPriority
	}
	if sc.rivals > 0 && 2*sc.rivals < readers {
		return sc.rivals
	}
	return readers
}

// NextTurn returns the value of turns.read at which sc, which may be nil, is expected to read again.
func (p *Policy) NextTurn(sc *Scan) int64 {
	if !sc.TakesTurns() {
		return p.turns.read
	}
	return p.turns.read + p.rivalsOf(sc)*p.FirstAnswer
}

// rangesOf returns the ranges that fit into the memory of a scan. That memory is in proportion to the
// scan's speed, so a fast reader keeps its window beside many slow ones.
func (p *Policy) rangesOf(sc *Scan) ranges {
	readers := p.rivalsOf(sc)
	if !p.exceedMemory(readers) {
		return ranges{}
	}

	// Beyond its reach, a scan has up to one step that it has passed, and one that is ahead. Each
	// gets a third of the share. The reach must cover the next turn, and a tiny step is not worth a GET.
	fetch := p.FirstAnswer
	share := min(p.AheadMemory/readers, maxSpeculation*sc.read)
	reach := max(share/3, fetch)
	return ranges{reach: reach, step: max((share-reach)/2, fetch/8)}
}

// refreshTurns adapts the timeout to the number of readers, and forgets the seeks that have exceeded it.
func (p *Policy) refreshTurns(lingering int64, now time.Time) {
	t := &p.turns
	t.lowPriority = 0
	for sc := range p.scans {
		if sc.LowPriority {
			t.lowPriority++
		}
	}

	// The read-ahead of a consumer that has left must not keep the memory from the next one.
	isFull := lingering > p.AheadMemory*7/8
	if 4*t.waits > t.reads && isFull {
		t.starved++
	} else {
		t.starved = 0
	}
	t.waits, t.reads = 0, 0

	t.timeout = scanTimeout
	isBeginning := p.isWide() && now.Sub(t.lastSeek) < scanTimeout
	isRunning := p.exceedMemory(int64(len(p.scans))) && now.Sub(t.lastRead) < maxPause
	if (isBeginning || isRunning) && t.starved < maxStarved {
		t.timeout = min(scanTimeout+time.Duration(p.ReaderCount())*timePerTurn, maxTurnTimeout)
	}
	maps.DeleteFunc(t.seeks, func(_ fetch.Hash, at time.Time) bool { return now.Sub(at) >= t.timeout })
}
