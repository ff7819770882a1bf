package coldread

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
)

// A failed lookup affects only its partition. Any later step of a fetch costs more:
//
//   - A failed send closes the connection, with the records of all other partitions. A TLS send of Kafka 4.5
//     cannot be ended at all, so each retry of its client would leave another one behind.
//   - A failed walk (runs.go) or send of a share group costs a delivery for every record that the fetch has
//     acquired, also in local partitions (ShareFetchUtils.processFetchResponse). Kafka archives a record
//     after five.
//
// In a partly cached segment, every retry would fail in the same way. A barrier moves the failure into
// the lookup: a read of a batch header before the hole, which is the range that has failed, first waits
// for the hole, even if its own bytes are cached.
//
//	what has failed                    the barrier covers
//	a send                             the send up to the hole
//	a later header of a chain          the chain, which may be the first walk of its partition
//	a fetch of a walked partition      the segment up to the hole
//	any fetch, while the store is      all segments of the walked partitions, up to their last byte that
//	unavailable                        is not cached
//	the same, with many late sends     also each lookup after which a usual send is not cached

const (
	// walkTTL is how long a partition counts as walked, and how long its barriers last without a READ that
	// they stop. That is the longest time between two fetches with the default max.poll.interval.ms.
	walkTTL = 5 * time.Minute
	// manyLateSends is the number of late sends from which an outage admits no further ones. A consumer of
	// many partitions would leave one behind in each, and each costs its thread a READ in every pass.
	manyLateSends = 32
	// maxBarriers is the number of barriers that are remembered for one segment.
	maxBarriers = 256
)

// barrier stops the lookups from an offset up to the end of the hole, until the hole can be read.
type barrier struct {
	from         int64
	hole         span
	since, until time.Time
}

// addBarrier adds a barrier, or extends the one with the same hole.
func (s *Segment) addBarrier(added barrier) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for i := range s.barriers {
		if b := &s.barriers[i]; b.hole == added.hole {
			b.from = min(b.from, added.from)
			b.until = added.until
			return
		}
	}
	s.barriers = append(s.barriers[max(0, len(s.barriers)+1-maxBarriers):], added)
}

func (s *Segment) removeBarrier(hole span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.barriers = slices.DeleteFunc(s.barriers, func(b barrier) bool { return b.hole == hole })
}

// barrierAt returns a barrier that covers an offset.
func (s *Segment) barrierAt(off int64) (_ barrier, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.barriers = slices.DeleteFunc(s.barriers, func(b barrier) bool { return !time.Now().Before(b.until) })
	for _, b := range s.barriers {
		if b.from <= off && off < b.hole.end() {
			return b, true
		}
	}
	return barrier{}, false
}

// passBarriers waits for the holes of all barriers that cover a read of a batch header.
func (p *Policy) passBarriers(ctx context.Context, o Origin, r Request) error {
	for b, found := r.Segment.barrierAt(r.Off); found; b, found = r.Segment.barrierAt(r.Off) {
		if passed, err := p.awaitHole(ctx, o, r, b); !passed {
			return err
		}
		r.Segment.removeBarrier(b.hole)
	}
	if !p.walks.suspended.Load() {
		return nil
	}

	b := barrier{since: time.Now()}
	switch {
	case p.walks.has(r.Partition):
		b.hole = span{p.opt.Cache.LastMissing(r.Object), 1}
	case p.LateSends() >= manyLateSends:
		b.hole = span{r.Off, min(usualSend, r.Object.Size-r.Off)}
	}
	if b.hole.end() <= r.Off {
		return nil
	}

	passed, err := p.awaitHole(ctx, o, r, b)
	if passed && p.storeResponds("") {
		p.walks.suspended.Store(false)
	}
	return err
}

// awaitHole waits for the hole of a barrier as if it were the READ's own bytes, and reports whether that has
// arrived. A READ that is no lookup does not wait.
func (p *Policy) awaitHole(ctx context.Context, o Origin, r Request, b barrier) (passed bool, _ error) {
	read := &coldRead{Request: r, p: p, origin: o}
	read.classify()
	if read.plan.reader != lookupReader {
		return false, nil
	}

	read.facts.lateFor = time.Since(b.since)
	read.get = func(ctx context.Context) error { return p.opt.Cache.Prefetch(ctx, r.Object, b.hole.off, b.hole.size) }
	err := read.lookup(ctx)
	if err != nil && p.walks.has(r.Partition) {
		read.failed(b.hole, err)
	}
	return err == nil, err
}

// failed records that a READ of a fetch has failed with err because of the hole.
func (r *coldRead) failed(hole span, err error) {
	p := r.p
	if errors.Is(err, ErrUnavailable) && !p.storeResponds(r.Object.Key) {
		p.walks.suspended.Store(true)
	}

	now := time.Now()
	b := barrier{from: r.position.start, hole: hole, since: r.began, until: now.Add(retryWithin)}
	if b.since.IsZero() { // the failure was remembered
		b.since = now
	}

	switch {
	case p.walks.has(r.Partition):
		p.walks.add(r.Partition) // no walk renews the mark while the lookups fail
		b.from, b.until = 0, now.Add(walkTTL)
	case errors.Is(err, ErrSendDeferred): // its retry must not fail: see awaitSend
		return
	case r.plan.reader == lookupReader && b.from == hole.off:
		return
	}
	r.Segment.addBarrier(b)
}

// walks are the partitions in which the daemon has recently seen a walk.
type walks struct {
	// suspended is set from the first failed fetch of an outage until a lookup that it has stopped gets data again.
	// Each walked partition would otherwise fail a fetch of its own when its group reaches uncached data, and several
	// of those fetches can include the same record.
	suspended atomic.Bool

	mu     sync.Mutex // guards the following fields; a leaf lock
	last   map[linux.Handle]time.Time
	pruned time.Time
}

func (w *walks) add(partition linux.Handle) {
	w.mu.Lock()
	defer w.mu.Unlock()

	now := time.Now()
	if now.Sub(w.pruned) > walkTTL {
		maps.DeleteFunc(w.last, func(_ linux.Handle, at time.Time) bool { return now.Sub(at) > walkTTL })
		w.pruned = now
	}
	w.last[partition] = now
}

func (w *walks) has(partition linux.Handle) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.last[partition]) <= walkTTL
}
