package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// When Kafka removes a segment that has no upload, the backup uploads the records that are in no
// store from the file that the broker is about to delete. They become a removal; see history.go.

// rescue is a range of a removed segment that is in no store.
type rescue struct {
	rep     *replica
	segment RemovedSegment
	span
}

// planRescues returns what has to be uploaded from removed segments, for each replica from the newest
// offsets to the oldest. Every replica does that for its own, because there is no time to wait for
// the others.
func (r *round) planRescues() (rescues []rescue) {
	s := r.state
	kept := map[replicaKey]spans{}
	for _, one := range s.history {
		if !one.suspect {
			kept[one.key()] = append(kept[one.key()], spansOf(one.Pieces)...)
		}
	}
	for _, rep := range s.sorted() {
		if rep.log == nil || len(rep.log.Removed) == 0 {
			rep.needsNoRescue = nil
			continue
		}
		rep.needsNoRescue = slices.Concat(rep.needsNoRescue, kept[rep.key()], s.peers.history(rep)).joined()
		stored := slices.Concat(rep.needsNoRescue, spansOf(rep.Pieces),
			spans{{0, rep.expiredBelow}}, s.peers.coverage(rep)).joined()
		for _, one := range slices.Backward(rep.log.Removed) {
			if one.Uploaded || one.Open == nil {
				continue
			}
			for _, gap := range slices.Backward(stored.gaps(span{one.Base, one.Next})) {
				rescues = append(rescues, rescue{rep, one, gap})
			}
		}
	}
	return rescues
}

// rescue adds the batches of removed segments to a packer, until it is full.
func (r *round) rescue(ctx context.Context, p *packer, rescues []rescue) error {
	for _, one := range rescues {
		if p.full() {
			break
		}
		if one.rep.needsNoRescue.covers(one.span) {
			continue
		}
		l := &Log{Name: one.rep.Name, Lineage: one.rep.log.Lineage, Segments: []Segment{one.segment.Segment, {Base: one.segment.Next}}}
		l.Compacted = true // the segment may end early; see below
		removed := newRemoval(tail.Removal{Name: l.Name, TopicID: l.TopicID, Removed: r.now, Cleaned: one.segment.Cleaned})
		removed.log = l
		s, err := p.read(ctx, &removed.replica, one.span)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		// A follower that begins its log again removes a last segment that ends early. The batches in it
		// and in the segments before it may be uncommitted.
		case err == nil && s.endsEarly():
			one.rep.needsNoRescue = append(one.rep.needsNoRescue, span{0, one.next}).joined()
			continue
		case errors.Is(err, fs.ErrNotExist):
			r.reportDeleted(one)
			one.rep.needsNoRescue = append(one.rep.needsNoRescue, one.span).joined()
		case err != nil:
			r.fail(l, err)
		}
		if len(s.pieces) > 0 {
			p.keep(s)
			r.setUntil(removed)
			r.state.history = append(r.state.history, removed)
		}
	}
	return nil
}

// reportDeleted logs a rescue that has come too late. Suspect pieces are no gap, because every
// restart of a broker begins a new leader epoch.
func (r *round) reportDeleted(late rescue) {
	var stored spans
	for _, one := range r.state.history {
		if one.key() == late.rep.key() && !one.overwritten {
			stored = append(stored, spansOf(one.Pieces)...)
		}
	}
	for _, gap := range stored.joined().gaps(late.span) {
		r.opt.Log.Warn("Kafka has deleted records before this volume had stored them; the history has a gap unless another replica has uploaded them",
			"partition", late.rep.Name, "from", gap.from, "to", gap.next-1)
	}
}

// endsEarly reports whether the segment had no batch for the last offsets that were read.
func (s stretch) endsEarly() bool {
	return len(s.pieces) == 0 || s.pieces[len(s.pieces)-1].Next != s.ends[len(s.ends)-1].offsets.next
}
