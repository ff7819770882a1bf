package chunkcache

import "time"

// headerPages is the number of pages that the kernel requests for a broker's read of a batch header,
// with its initial read-ahead.
const headerPages = 4

// smallFetch is the minimum fetch size for larger reads. A smaller fetch would hardly arrive
// sooner.
const smallFetch = 64 << 10

const (
	// scatteredFetches is the number of separate ranges of a chunk that are fetched for scattered reads
	// before the next miss fetches the rest of the chunk. By then, these fetches have taken about as
	// long as the whole chunk would.
	scatteredFetches = 3
	// largeRead is the size in bytes above which a read is worth a GET of its own, however many such
	// reads its chunk has had. The rest of the chunk would mostly take bandwidth from other readers.
	largeRead = 256 << 10
)

// miss is a read of n bytes at off whose byte at pos is neither cached nor being fetched.
type miss struct {
	object       hash
	streams      *streams // of the object; may be nil
	off, n, pos  int64
	randomAccess bool // the reader may read anywhere, unlike a broker
	isLookup     bool

	gap           span // the missing range around pos
	rangesInChunk int  // how many separate ranges the cache has of the chunk at pos
	readInOrder   bool // several adjacent ranges end at pos, and were read in order
}

// missPlan has the GETs for a miss.
type missPlan struct {
	first     span // the reader waits for this GET
	remainder span // the data after the batches of a lookup, in a GET of its own; may be empty
	fill      span // the chunks of this range are completed afterwards; empty for a scattered read
}

// planMiss decides what a miss fetches. The range begins at the last batch boundary before the missing
// byte. It has at least minFetch bytes from off on, unless cached data follows sooner or the read is
// scattered.
func (p *scanPolicy) planMiss(m miss, t *table, now time.Time) (plan missPlan) {
	start := max(m.gap.lo, t.floor(m.pos))
	want := min(m.off+m.n, m.gap.hi)

	var end int64
	if p.isScattered(m, now) {
		end = p.firstEnd(t, start, want, m.gap.hi, 0)
	} else {
		least := max(0, m.off-start) + p.minFetch(m.object, m.off, m.n)
		end = p.firstEnd(t, start, want, m.gap.hi, least)
		plan.fill = span{m.pos, min(want, end)}
	}

	plan.first = span{start, end}
	if m.isLookup {
		plan.first.hi = p.firstEnd(t, start, m.off+m.n, end, smallFetch)
		plan.remainder = span{plan.first.hi, end}
	}
	return plan
}

// minFetch returns the minimum fetch size for a read of n bytes at off.
func (p *scanPolicy) minFetch(object hash, off, n int64) int64 {
	// If the kernel has reclaimed its read-ahead between two turns, it requests those bytes again in
	// several READs. A send cannot wait for one GET after the other.
	isReclaimed := p.isWide() && p.bypassed.overlaps(object, span{off, off + n})
	if n <= p.headerRead || isReclaimed {
		return p.firstFetch
	}
	return min(p.firstFetch, smallFetch)
}

// firstEnd returns the end of a reader's fetch that begins at start. want is the end of the
// requested range, hi is the next cached position, and minSize is the minimum size of the fetch. A
// read of more than a chunk is split into several fetches.
func (p *scanPolicy) firstEnd(t *table, start, want, hi, minSize int64) int64 {
	if limit := start + max(p.chunkSize, p.firstFetch); want > limit {
		if boundary := t.floor(limit); boundary > start {
			return min(boundary, hi)
		}
		want = start + 1
	}
	return min(hi, t.ceil(min(t.size, max(want, start+minSize))))
}

// isScattered reports whether a miss should fetch no more than the requested range. That is the case if
// the reader uses random access and is not at the start of the object. A large read also must not belong
// to a sequential reader. A small read must not continue an earlier read, and its chunk must have had few
// such reads.
func (p *scanPolicy) isScattered(m miss, now time.Time) bool {
	switch {
	case !m.randomAccess || m.pos == 0:
		return false
	case m.n > largeRead && p.readaheadMax > 0: // without read-ahead, no scan is recognized
		return !m.streams.hasScanNear(m.pos, now) && !m.readInOrder
	case m.gap.lo == m.pos:
		return false
	}
	return m.rangesInChunk < scatteredFetches
}
