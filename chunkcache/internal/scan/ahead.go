package chunkcache

// aheadSpans returns the ranges that read-ahead fetches for about r, as far as they are missing. These
// are whole chunks, except for a scan that takes turns.
func (p *scanPolicy) aheadSpans(sc *scan, t *table, r span) (wanted []span) {
	if sc.takesTurns() {
		return []span{r}
	}

	last := t.chunkAt(max(r.lo, r.hi-p.chunkSize/2))
	if r.hi >= t.size { // the last chunk may be shorter than half a chunk
		last = t.chunkAt(t.size - 1)
	}
	for k := t.chunkAt(r.lo); k <= last; k++ {
		lo, hi := t.chunk(k)
		wanted = append(wanted, span{max(lo, r.lo), hi})
	}
	return wanted
}

// splitAhead divides the missing parts of such a range into GETs.
func (p *scanPolicy) splitAhead(sc *scan, t *table, missing []span) (gets []span) {
	if !sc.takesTurns() {
		return missing
	}

	size := max(sc.step, p.firstAnswer)
	for _, rest := range missing {
		for !rest.isEmpty() {
			end := rest.hi
			if end-rest.lo >= 2*size {
				end = min(t.ceil(rest.lo+size), end)
			}
			gets = append(gets, span{rest.lo, end})
			rest.lo = end
		}
	}
	return gets
}

// roundAhead rounds n bytes at the start of an object to whole chunks, but not to 0. A window of chunks
// must end at such a multiple, because it later continues from there.
func (p *scanPolicy) roundAhead(sc *scan, n int64) int64 {
	if n <= 0 || sc.takesTurns() {
		return n
	}
	return max(1, (n+p.chunkSize/2)/p.chunkSize) * p.chunkSize
}

// crossing decides about read-ahead that extends the given bytes beyond the current object. After the
// next object, it enters only those that begin within limit bytes: all for a fast reader, and otherwise
// in proportion to what the reader has read in earlier objects.
//
// The end of a single small object does not show that the reader wants the next one. isTentative is then
// set, and the caller only calls noteSuccessor.
func (p *scanPolicy) crossing(sc *scan, bytes int64) (limit int64, isTentative bool) {
	earlier := sc.read - sc.off
	isTentative = earlier <= 0 && sc.size <= p.chunkSize/8
	if sc.window <= minWindow {
		return min(bytes, maxSpeculation*earlier), isTentative
	}
	return bytes, isTentative
}

// maxSuccessors is the number of entries at which scanPolicy.successors is cleared.
const maxSuccessors = 1024

// noteSuccessor records that sc may continue in the object with the given key.
func (p *scanPolicy) noteSuccessor(key string, sc *scan) {
	if len(p.successors) >= maxSuccessors {
		clear(p.successors)
	}
	p.successors[key] = sc
}

// newStreams returns the streams of an object at its first read.
func (p *scanPolicy) newStreams(key string) *streams {
	s := new(streams)
	if sc := p.successors[key]; sc != nil {
		delete(p.successors, key)
		s.expect(0, sc)
	}
	return s
}
