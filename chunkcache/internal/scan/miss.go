package scan

import (
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// HeaderPages is the number of pages that the kernel requests for a broker's read of a batch header,
// with its initial read-ahead.
const HeaderPages = 4

// SmallFetch is the minimum fetch size for larger reads. A smaller fetch would hardly arrive
// sooner.
const SmallFetch = 64 << 10

const (
	// scatteredFetches is the number of separate ranges of a chunk that are fetched for scattered reads
	// before the next miss fetches the rest of the chunk. By then, these fetches have taken about as
	// long as the whole chunk would.
	scatteredFetches = 3
	// largeRead is the size in bytes above which a read is worth a GET of its own, however many such
	// reads its chunk has had. The rest of the chunk would mostly take bandwidth from other readers.
	largeRead = 256 << 10
)

// Miss is a read of N bytes at Off whose byte at Pos is neither cached nor being fetched.
type Miss struct {
	Streams      *Streams // of the object; may be nil
	Off, N, Pos  int64
	RandomAccess bool // the reader may read anywhere, unlike a broker
	IsLookup     bool

	Gap           fetch.Span // the missing range around pos
	RangesInChunk int        // how many separate ranges the cache has of the chunk at pos
	ReadInOrder   bool       // several adjacent ranges end at pos, and were read in order
}

// MissPlan has the GETs for a miss.
type MissPlan struct {
	First     fetch.Span // the reader waits for this GET
	Remainder fetch.Span // the data after the batches of a lookup, in a GET of its own; may be empty
	Fill      fetch.Span // the chunks of this range are completed afterwards; empty for a scattered read
}

// PlanMiss decides what a miss fetches. The range begins at the last batch boundary before the missing
// byte. It has at least MinFetch bytes from off on, unless cached data follows sooner or the read is
// scattered.
func (p *Policy) PlanMiss(m Miss, t *fetch.Table, now time.Time) (plan MissPlan) {
	start := max(m.Gap.Lo, t.Floor(m.Pos))
	want := min(m.Off+m.N, m.Gap.Hi)

	var end int64
	if p.isScattered(m, now) {
		end = p.firstEnd(t, start, want, m.Gap.Hi, 0)
	} else {
		least := max(0, m.Off-start) + p.MinFetch(m.N)
		end = p.firstEnd(t, start, want, m.Gap.Hi, least)
		plan.Fill = fetch.Span{Lo: m.Pos, Hi: min(want, end)}
	}

	plan.First = fetch.Span{Lo: start, Hi: end}
	if m.IsLookup {
		plan.First.Hi = p.firstEnd(t, start, m.Off+m.N, end, SmallFetch)
		plan.Remainder = fetch.Span{Lo: plan.First.Hi, Hi: end}
	}
	return plan
}

// MinFetch returns the minimum fetch size for a read of n bytes.
func (p *Policy) MinFetch(n int64) int64 {
	switch {
	case p.isWide():
		// Such a cache completes no chunks, and has memory for only one turn. That begins at the batch
		// before the send, whose header the broker reads first.
		return min(p.FirstFetch, p.FirstAnswer+p.FirstAnswer/16)
	case n <= p.HeaderRead:
		return p.FirstFetch
	}
	return min(p.FirstFetch, SmallFetch)
}

// firstEnd returns the end of a reader's fetch that begins at start. want is the end of the
// requested range, hi is the next cached position, and minSize is the minimum size of the fetch. A
// read of more than a chunk is split into several fetches.
func (p *Policy) firstEnd(t *fetch.Table, start, want, hi, minSize int64) int64 {
	if limit := start + max(p.ChunkSize, p.FirstFetch); want > limit {
		if boundary := t.Floor(limit); boundary > start {
			return min(boundary, hi)
		}
		want = start + 1
	}
	return min(hi, t.Ceil(min(t.Size, max(want, start+minSize))))
}

// isScattered reports whether a miss should fetch no more than the requested range. That is the case if
// the reader uses random access and is not at the start of the object. A large read also must not belong
// to a sequential reader. A small read must not continue an earlier read, and its chunk must have had few
// such reads.
func (p *Policy) isScattered(m Miss, now time.Time) bool {
	switch {
	case !m.RandomAccess || m.Pos == 0:
		return false
	case m.N > largeRead && p.ReadaheadMax > 0: // without read-ahead, no scan is recognized
		return !m.Streams.hasScanNear(m.Pos, now) && !m.ReadInOrder
	case m.Gap.Lo == m.Pos:
		return false
	}
	return m.RangesInChunk < scatteredFetches
}
