package scan

import (
	"math"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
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
func (p *Policy) growWindow(sc *Scan) {
	window := min(2*sc.window, maxSpeculation*sc.read/p.ChunkSize)
	if window > sc.window {
		p.setWindow(sc, window)
	}
}

// resizeWindow adapts the read-ahead of a reader that has read another chunk, so that the window
// lasts longer than a fetch takes. The window at most doubles, and shrinks by at most one chunk,
// because brokers read in bursts.
func (p *Policy) resizeWindow(sc *Scan, now time.Time) {
	sc.rivals = max((p.turns.read-sc.enteredAt)/p.ChunkSize, 1)
	sc.enteredAt = p.turns.read

	needed := math.Ceil(p.link.ChunksPerFetch(now.Sub(sc.entered))) + 1
	window := int64(min(needed, float64(2*sc.window)))
	p.setWindow(sc, max(window, sc.window-1))
	sc.entered = now
}

// setWindow sets a reader's read-ahead, within its share of the link and of the memory. Slow readers,
// which need only minWindow, get up to half of the memory, and the others share the rest equally.
func (p *Policy) setWindow(sc *Scan, window int64) {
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
	capacity := p.AheadMemory / p.ChunkSize
	memoryShare := (capacity-min(slowChunks, capacity/2))/(fast+1) - 1 // less the current chunk
	linkShare := 3 * p.link.ChunksInFlight() / (fast + 1)              // up to two thirds of it have arrived
	memoryShare = min(memoryShare, capacity-spareChunks-1)
	window = min(window, memoryShare, linkShare, maxSpeculation*sc.read/p.ChunkSize)
	if sc.readsAll { // nothing is wasted, and the reader pauses to verify what it has read
		window = min(memoryShare, linkShare)
	}
	sc.window = min(max(window, minWindow), int64(p.ReadaheadMax))
}

// ExtendWindow moves the read-ahead of a scan's stream with its reader. It returns the range to read
// ahead in the object, which has the given size, and how many bytes to read ahead after its end. Either
// is empty if nothing new is due. A caller that fetches less of the range sets s.Ahead back.
func (p *Policy) ExtendWindow(s *Stream, size int64, mayCross bool) (within fetch.Span, beyond int64) {
	sc := s.Scan
	from := max(s.Next, s.Ahead)
	goal := (s.Next/p.ChunkSize + sc.chunks()) * p.ChunkSize
	if sc.TakesTurns() {
		reached := from + s.aheadNext
		if reached >= s.Next+sc.reach {
			return fetch.Span{}, 0
		}
		goal = max(s.Next+sc.reach, reached+sc.step)
	}

	if n := p.RoundAhead(sc, goal-size); mayCross && n > s.aheadNext {
		s.aheadNext = n
		beyond = n
	}
	if until := min(size, goal); until > from {
		s.Ahead = until
		within = fetch.Span{Lo: from, Hi: until}
	}
	return within, beyond
}
