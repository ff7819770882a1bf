package scan

import "github.com/tierfs/tierfs/chunkcache/internal/fetch"

// AheadSpans returns the ranges that read-ahead fetches for about r, as far as they are missing. These
// are whole chunks, except for a scan that takes turns.
func (p *Policy) AheadSpans(sc *Scan, t *fetch.Table, r fetch.Span) (wanted []fetch.Span) {
	if sc.TakesTurns() {
		return []fetch.Span{r}
	}

	last := t.ChunkAt(max(r.Lo, r.Hi-p.ChunkSize/2))
	if r.Hi >= t.Size { // the last chunk may be shorter than half a chunk
		last = t.ChunkAt(t.Size - 1)
	}
	for k := t.ChunkAt(r.Lo); k <= last; k++ {
		lo, hi := t.Chunk(k)
		wanted = append(wanted, fetch.Span{Lo: max(lo, r.Lo), Hi: hi})
	}
	return wanted
}

// SplitAhead divides the missing parts of such a range into GETs.
func (p *Policy) SplitAhead(sc *Scan, t *fetch.Table, missing []fetch.Span) (gets []fetch.Span) {
	if !sc.TakesTurns() {
		return missing
	}

	size := max(sc.step, p.FirstAnswer)
	for _, rest := range missing {
		for !rest.IsEmpty() {
			end := rest.Hi
			if end-rest.Lo >= 2*size {
				end = min(t.Ceil(rest.Lo+size), end)
			}
			gets = append(gets, fetch.Span{Lo: rest.Lo, Hi: end})
			rest.Lo = end
		}
	}
	return gets
}

// RoundAhead rounds n bytes at the start of an object to whole chunks, but not to 0. A window of chunks
// must end at such a multiple, because it later continues from there.
func (p *Policy) RoundAhead(sc *Scan, n int64) int64 {
	if n <= 0 || sc.TakesTurns() {
		return n
	}
	return max(1, (n+p.ChunkSize/2)/p.ChunkSize) * p.ChunkSize
}

// Crossing decides about read-ahead that extends the given bytes beyond the current object. After the
// next object, it enters only those that begin within limit bytes: all for a fast reader, and otherwise
// in proportion to what the reader has read in earlier objects.
//
// The end of a single small object does not show that the reader wants the next one. isTentative is then
// set, and the caller only calls NoteSuccessor.
func (p *Policy) Crossing(sc *Scan, bytes int64) (limit int64, isTentative bool) {
	if sc.readsAll {
		return bytes, false
	}

	earlier := sc.read - sc.off
	isTentative = earlier <= 0 && sc.size <= p.ChunkSize/8
	if sc.window <= minWindow {
		return min(bytes, maxSpeculation*earlier), isTentative
	}
	return bytes, isTentative
}

// maxSuccessors is the number of entries at which Policy.successors is cleared.
const maxSuccessors = 1024

// NoteSuccessor records that sc may continue in the object with the given key.
func (p *Policy) NoteSuccessor(key string, sc *Scan) {
	if len(p.successors) >= maxSuccessors {
		clear(p.successors)
	}
	p.successors[key] = sc
}

// NewStreams returns the streams of an object at its first read.
func (p *Policy) NewStreams(key string) *Streams {
	s := new(Streams)
	if sc := p.successors[key]; sc != nil {
		delete(p.successors, key)
		s.Expect(0, sc)
	}
	return s
}
