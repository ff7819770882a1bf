package coldread

import (
	"context"
	"errors"
	"slices"
	"time"
)

// A failed lookup affects only its partition. A failed walk (walks.go) or send of a share group fails the
// whole fetch, after Kafka has acquired the records of its other partitions, which may be local
// (ShareFetchUtils.processFetchResponse). That costs each of them a delivery, and Kafka archives a record
// after five. In a partly cached segment every retry would fail in the same way.
//
// A barrier moves the failure into the lookup. A READ of a fetch that lies before the hole, which is the
// page that has failed, first waits for the hole, even if its own bytes are cached. The pages before the
// hole are dropped from the page cache, so that the lookup reaches tierfs.
//
//	what has failed                    the barrier covers
//	a fetch of a walked partition      the segment up to the hole
//	a later header of a run            the run, which for an ordinary consumer is only its own lookup
//	the first header of a run          nothing, but the dropped pages reveal a walk in the retry
//	any fetch, while the store is      all segments of the walked partitions, up to their last byte that
//	unavailable                        is not cached
//
// A retry can thus fail in its walk again. It has other records, because those of the first attempt stay
// locked for 30 s.

const (
	// barrierTTL is how long a barrier lasts without a READ that it stops. That is the longest time between
	// two fetches with the default max.poll.interval.ms.
	barrierTTL = 5 * time.Minute
	// maxBarriers is the number of barriers that are remembered for one segment.
	maxBarriers = 16
)

// barrier stops the READs of fetches between from and hole, until the page at hole can be read.
type barrier struct {
	from, hole int64
	used       time.Time
}

// addBarrier adds a barrier, or extends the one with the same hole.
func (s *Segment) addBarrier(from, hole int64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for i := range s.barriers {
		if b := &s.barriers[i]; b.hole == hole {
			b.from = min(b.from, from)
			b.used = time.Now()
			return
		}
	}
	older := s.barriers[:min(len(s.barriers), maxBarriers-1)]
	s.barriers = append([]barrier{{from, hole, time.Now()}}, older...)
}

func (s *Segment) removeBarrier(hole int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.barriers = slices.DeleteFunc(s.barriers, func(b barrier) bool { return b.hole == hole })
}

// holeAfter returns the hole of a barrier that covers a part of a READ.
func (s *Segment) holeAfter(off int64, size int) (hole int64, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.barriers = slices.DeleteFunc(s.barriers, func(b barrier) bool { return time.Since(b.used) > barrierTTL })
	for _, b := range s.barriers {
		if b.from < off+int64(size) && off < b.hole {
			return b.hole, true
		}
	}
	return 0, false
}

// passBarriers waits for the holes of all barriers that cover a READ, if the READ belongs to a fetch.
func (p *Policy) passBarriers(ctx context.Context, tid uint32, r Request) error {
	for {
		hole, found := r.Segment.holeAfter(r.Off, len(r.Buf))
		isSuspended := !found && p.walks.suspended.Load() && p.walks.has(r.Partition)
		if isSuspended {
			hole = p.opt.Cache.LastMissing(r.Object) &^ int64(p.pageSize-1)
			found = r.Off < hole
		}
		if !found {
			return nil
		}

		read := &coldRead{Request: r, p: p, tid: tid}
		read.observe()
		if !read.mayBeFetch() || p.threads.callOf(tid).kind == otherCall { // an append can cause a READ too
			return nil
		}

		if err := read.awaitHole(ctx, hole); err != nil {
			read.failed(hole, err)
			return err
		}
		r.Segment.removeBarrier(hole)
		if isSuspended {
			p.walks.suspended.Store(false)
		}
	}
}

// awaitHole waits for the page at hole as if it were the READ's own.
func (r *coldRead) awaitHole(ctx context.Context, hole int64) error {
	page := make([]byte, min(int64(r.p.pageSize), r.Object.Size-hole))
	if r.p.opt.Cache.TryReadAt(r.Object, page, hole) {
		return nil
	}

	r.get = func(ctx context.Context) error {
		_, err := r.p.opt.Cache.Lookup(ctx, r.Object, page, hole)
		return err
	}
	return r.run(ctx)
}

// mayBeFetch reports whether the READ comes from a running Kafka, and from a thread that retries.
func (r *coldRead) mayBeFetch() bool {
	f := r.facts
	isKafka := f.rules != nil && f.rules.ReadsOneByOne() && f.owner == brokerProcess
	return isKafka && !f.neverRetries && f.startup == excluded
}

// failed records that the READ has failed with err because of the page at hole.
func (r *coldRead) failed(hole int64, err error) {
	p := r.p
	isHidden := r.isReadAhead()
	if p.largeFolios && len(r.Buf) > p.pageSize {
		r.Segment.failedFolios.add(r.Off, len(r.Buf))
	}
	if isHidden || !r.mayBeFetch() {
		return
	}

	// The broker sees the error only if it waits for these pages.
	r.call = p.threads.callOf(r.tid)
	if !r.call.readsFile() || !r.call.overlaps(r.Off, len(r.Buf)) {
		return
	}
	if errors.Is(err, ErrUnavailable) && !p.storeResponds() {
		p.suspendWalks()
	}

	from := r.Segment.endRun(r.tid, r.Off)
	switch {
	case p.walks.has(r.Partition):
		from = 0
	case !r.call.readsHeader():
		return
	}

	if from < hole {
		r.Segment.addBarrier(from, hole)
	}
	if drop := max(0, min(from, r.Off-largestSend)); drop < hole {
		r.recoverFile(drop, hole-drop)
	}
}

// suspendWalks puts a barrier before the uncached data of all walked partitions. Each of them would otherwise
// fail a fetch of its own when its group reaches that data, and several of those can include the same record.
func (p *Policy) suspendWalks() {
	if p.walks.suspended.Swap(true) || p.opt.Recover == nil {
		return
	}

	for _, file := range p.walks.allFiles() {
		if p.threads.inodeOf(file.pid, file.fd) == file.inode { // the broker may have reused the descriptor
			p.opt.Recover(int(file.pid), int(file.fd), 0, file.size)
		}
	}
}
