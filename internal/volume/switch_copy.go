package volume

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// replaceUpload makes a segment independent of its shared upload, whose condition is own, and
// reports whether it did. A local segment is uploaded again, which adopts a good copy if there is
// one. An evicted segment switches to another copy.
func (r *Repairer) replaceUpload(ctx context.Context, f *File, rec marker.Marker, own remote.Condition) (bool, error) {
	now := f.snapshot()
	state := now.state
	same := now.rec == rec && now.links > 0
	switch {
	case !same || own == remote.Usable:
		return false, nil
	case state == Uploaded && own >= remote.Damaged:
		return true, r.transfers.DiscardUpload(f)
	case state == Uploaded:
		return false, nil
	case state != Remote: // it is being evicted or rehydrated
		return false, refuse(status.ReasonChanged)
	case !r.markers.mayTakeReference(f):
		return false, nil
	}
	copies, err := r.reader.CopiesOf(rec)
	if err != nil {
		return false, err
	}
	next, ok, err := copies.Replacement(ctx, rec, own)
	if !ok || err != nil {
		return false, err
	}
	next.Incarnation, err = r.owner.OwnIncarnation(rec)
	if err != nil {
		return false, err
	}
	if err := r.switchCopy(ctx, copies, f, rec, next); err != nil {
		return false, err
	}
	r.log.Warn("an evicted segment has switched to another copy", "object", copies.Partition.Key(rec, bucket.LogSuffix),
		"condition", own.String(), "copy", copies.Partition.Key(next, bucket.LogSuffix), alert.Event())
	return true, nil
}

// switchCopy takes a reference on the upload in next, and then makes next the marker of an evicted
// segment.
func (r *Repairer) switchCopy(ctx context.Context, copies remote.Copies, f *File, rec, next marker.Marker) error {
	steps := switchSteps{intent: "switch:intent", adopt: "switch:adopt", abort: "switch:abort", intentGone: "switch:intent-gone"}
	return r.markers.switchMarker(steps, f, rec, next, func() error { return copies.Adopt(ctx, next) })
}

// ReplaceUploads repairs the segments of one shared partition whose upload is incomplete or marked
// as damaged, without waiting for a read to fail. key is the key prefix of the partition's shared
// objects. It returns the number of repaired segments, and the markers of the evicted segments
// whose upload is marked as damaged and has no replacement.
func (s *SweepView) ReplaceUploads(ctx context.Context, key string) (repaired int, damaged []marker.Marker, err error) {
	listing, err := s.sweeper.group.ListPartition(ctx, key)
	if err != nil {
		return 0, nil, fmt.Errorf("list %s: %w", key, err)
	}
	for _, seg := range s.sharedUnder(key) {
		rec := seg.Record
		copies := remote.Copies{Group: s.sweeper.group, Partition: s.registry[rec.Incarnation]}
		own, replaceable := copies.Listed(listing, rec)
		canUploadAgain := own == remote.Damaged && seg.State == Uploaded
		if replaceable || canUploadAgain {
			if own, err = copies.Condition(ctx, rec); err != nil { // the listing may be stale
				return repaired, damaged, err
			}
			done, err := s.sweeper.repairer.replaceUpload(ctx, seg.File, rec, own)
			if _, refused := errors.AsType[*Refused](err); err != nil && !refused {
				return repaired, damaged, err
			}
			if done {
				repaired++
				continue
			}
		}
		if own == remote.Damaged && seg.State == Remote {
			damaged = append(damaged, rec)
		}
	}
	return repaired, damaged, nil
}

// sharedUnder returns the uploaded and the evicted segments whose shared objects are under key. The
// incarnation of such a segment need not be that of its partition, as in a clone.
func (s *SweepView) sharedUnder(key string) (found []Segment) {
	partitions := map[*Partition]bool{}
	for inc, reg := range s.registry {
		if reg.Shared != key {
			continue
		}
		if p := s.partitions[inc]; p != nil {
			partitions[p] = true
		} else if p, ok := s.sweeper.table.PartitionOf(reg.Path); ok {
			partitions[p] = true
		}
	}
	for p := range partitions {
		if p.Reason() == layout.Deleted { // its segments are neither repaired nor reported
			continue
		}
		for _, seg := range p.Segments() {
			stored := seg.State == Uploaded || seg.State == Remote
			if stored && seg.Record.Shared() && s.registry[seg.Record.Incarnation].Shared == key {
				found = append(found, seg)
			}
		}
	}
	return found
}
