package chunkcache

import (
	"math"
	"time"
)

const (
	// minWindow is the smallest read-ahead, in chunks, of a reader that has finished a chunk.
	minWindow = 2
	// maxSpeculation is how many bytes may be read ahead for each byte that a reader has read. It
	// limits the waste if the reader stops.
	maxSpeculation = 8
	// spareChunks is the memory that a single scan leaves for its trail and for the chunks of seeks.
	spareChunks = 2
)

// growWindow doubles the read-ahead of a reader that has to wait.
func (p *scanPolicy) growWindow(sc *scan) {
	window := min(2*sc.window, maxSpeculation*sc.read/p.chunkSize)
	if window > sc.window {
		p.setWindow(sc, window)
	}
}

// resizeWindow adapts the read-ahead of a reader that has read another chunk, so that the window
// lasts longer than a fetch takes. The window at most doubles, and shrinks by at most one chunk,
// because brokers read in bursts.
func (p *scanPolicy) resizeWindow(sc *scan, now time.Time) {
	sc.rivals = max((p.turns.read-sc.enteredAt)/p.chunkSize, 1)
	sc.enteredAt = p.turns.read

	needed := math.Ceil(p.link.chunksPerFetch(now.Sub(sc.entered))) + 1
	window := int64(min(needed, float64(2*sc.window)))
	p.setWindow(sc, max(window, sc.window-1))
	sc.entered = now
}

// setWindow sets a reader's read-ahead, within its share of the link and of the memory. Slow readers,
// which need only minWindow, get up to half of the memory, and the others share the rest equally.
func (p *scanPolicy) setWindow(sc *scan, window int64) {
	var fast, slowChunks int64
	for other := range p.scans {
		if other == sc {
			continue
		}
		if other.window > minWindow {
			fast++
		} else {
			slowChunks += other.chunks()
		}
	}
	capacity := p.aheadMemory / p.chunkSize
	memoryShare := (capacity-min(slowChunks, capacity/2))/(fast+1) - 1 // less the current chunk
	linkShare := 3 * p.link.chunksInFlight() / (fast + 1)              // up to two thirds of it have arrived
	memoryShare = min(memoryShare, capacity-spareChunks-1)
	window = min(window, memoryShare, linkShare, maxSpeculation*sc.read/p.chunkSize)
	sc.window = min(max(window, minWindow), int64(p.readaheadMax))
}

// extendWindow moves the read-ahead of a scan's stream with its reader. It returns the range to read
// ahead in the object, which has the given size, and how many bytes to read ahead after its end. Either
// is empty if nothing new is due. A caller that fetches less of the range sets s.ahead back.
func (p *scanPolicy) extendWindow(s *stream, size int64, mayCross bool) (within span, beyond int64) {
	sc := s.scan
	from := max(s.next, s.ahead)
	goal := (s.next/p.chunkSize + sc.chunks()) * p.chunkSize
	if sc.takesTurns() {
		reached := from + s.aheadNext
		if reached >= s.next+sc.reach {
			return span{}, 0
		}
		goal = max(s.next+sc.reach, reached+sc.step)
	}

	if n := p.roundAhead(sc, goal-size); mayCross && n > s.aheadNext {
		s.aheadNext = n
		beyond = n
	}
	if until := min(size, goal); until > from {
		s.ahead = until
		within = span{from, until}
	}
	return within, beyond
}
