package catalog

import (
	"context"
	"slices"
	"strconv"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Uploads finish in any order, so an undamaged store can have holes near the end of a log. Each
// upload records the contiguous prefix that was uploaded when it began. Suppose that the store has
// the segments 0 and 200, and that no manifest names segment 100:
//
//   - If segment 200 records the prefix 200, segment 100 was in the store. The hole is a gap.
//   - If it records 0 or 100, it has overtaken segment 100. The log ends at offset 100.

// endAtUnfinishedUpload ends the log at the first hole that the store is not known to have ever had,
// and replaces the findings about the holes from there on with a notice.
func (cb *chainBuilder) endAtUnfinishedUpload(ctx context.Context) error {
	if cb.q.keepHoles {
		return nil
	}
	// Pending is the more exact finding for a new replica, which fetches the rest from its leader.
	isHole := func(f Finding) bool { return f.Kind == Gap || (f.Kind == Pending && cb.q.group == "") }
	// A hole at the log start offset stays a gap, because ending there would discard the whole log.
	lowest := max(cb.Start+1, cb.start.removedBelow, cb.q.seek.Offset)
	for _, f := range cb.sorted() {
		if !isHole(f) || f.From < lowest || cb.mayHaveStored(f.From) {
			continue
		}
		overtaken, err := cb.overtaken(ctx, f.From)
		if err != nil {
			return err
		}
		if !overtaken {
			continue
		}
		cb.found = slices.DeleteFunc(cb.found, func(later Finding) bool {
			return isHole(later) && later.From >= f.From
		})
		cb.add(NotUploaded, f.From, Unbounded, "the log ends before offset %d, whose upload had not finished; "+
			"later segments up to offset %d were uploaded first; they are left out, and stay in the store", f.From, cb.End()-1)
		cb.endBefore(f.From)
		cb.keepsObjects = true
		break
	}
	return nil
}

// mayHaveStored reports whether the backup has been beyond an offset, or an unusable object may have
// or name that offset.
func (cb *chainBuilder) mayHaveStored(offset uint64) bool {
	listed := slices.ContainsFunc(cb.tails, func(t *tailReplica) bool { return t.Uploaded > offset })
	backedUp := slices.ContainsFunc(cb.parts, func(p *part) bool { return p.segment == nil && p.next > offset })
	damaged := slices.ContainsFunc(cb.found, func(f Finding) bool { return f.Kind == BadObject && f.To >= offset })
	return listed || backedUp || damaged
}

// overtaken reports whether segments follow an offset, and all their uploads began before the
// uploaded prefix had passed that offset.
func (cb *chainBuilder) overtaken(ctx context.Context, offset uint64) (bool, error) {
	var later []*Copy
	for _, s := range cb.everyGeneration() {
		if s.End < offset {
			continue
		}
		if s.Start <= offset || len(s.Copies) == 0 {
			return false, nil
		}
		later = append(later, s.Copies...)
	}
	for _, c := range slices.Backward(later) { // the last upload usually reveals a gap
		info, err := cb.c.opt.Store.Head(ctx, c.stem+bucket.LogSuffix)
		if err != nil && !objstore.IsObjectFault(err) {
			return false, err
		}
		prefix, err := strconv.ParseUint(info.Metadata[bucket.UploadedBelowKey], 10, 64)
		recorded := err == nil
		if !recorded || prefix > offset {
			return false, nil
		}
	}
	return len(later) > 0, nil
}
