package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// A manifest lists a segment that was damaged on the disk like any other: as empty, as an upload that
// ends early, or as an unverified upload. This file turns the first two into segments without a copy,
// and takes the copies from the third if the store has something better. The chain then gets their
// offsets from other objects, or reports a gap.
//
// A log can also skip offsets without damage, if it was restored with a gap or copied from a log that
// was once compacted. A skip therefore counts as damage only with evidence.

// findDamage applies these rules to a Kafka log that is not compacted.
func (cb *chainBuilder) findDamage(ctx context.Context) error {
	cb.Empty = nil // a restore that has accepted the gap must not recreate its evidence
	unverified := cb.unverifiedSegments()
	if len(cb.skips)+len(unverified) == 0 {
		return nil
	}

	parts := cb.usableParts()
	dropReplaceable(unverified, parts)

	var skips []*skip
	for i, s := range cb.skips {
		if s.next > cb.Start {
			skips = append(skips, &cb.skips[i])
		}
	}
	err := each(ctx, skips, func(ctx context.Context, s *skip) (err error) {
		s.lost, err = cb.hadRecords(ctx, s, parts)
		return err
	})
	for _, s := range skips {
		if s.lost {
			cb.addLost(*s)
		}
	}
	return err
}

// findCompactedDamage applies the rule for unverified uploads to a compacted log. Only pieces count,
// because another replica's segments compete as a generation of their own.
func (cb *chainBuilder) findCompactedDamage() {
	unverified := cb.unverifiedSegments()
	if len(unverified) == 0 {
		return
	}
	pieces := slices.DeleteFunc(cb.usableParts(), func(p *part) bool { return p.segment != nil })
	dropReplaceable(unverified, pieces)
}

// hasOnlyCopyIn reports whether a replica has kept a piece within some offsets, although its uploads have
// passed them. It does so only if no verified upload has the piece's records.
func (cb *chainBuilder) hasOnlyCopyIn(h hole) bool {
	return slices.ContainsFunc(cb.tails, func(t *tailReplica) bool {
		return slices.ContainsFunc(t.Pieces, func(p tail.Piece) bool {
			isWithin := h.from <= p.From && p.Next <= h.to+1
			return isWithin && p.Next <= t.Uploaded && cb.lineage.MayHave(p.Epoch, p.Next-1)
		})
	})
}

func (cb *chainBuilder) unverifiedSegments() (unverified []*Segment) {
	for _, s := range cb.segments {
		if len(s.Copies) > 0 && !s.Copies[0].verified() {
			unverified = append(unverified, s)
		}
	}
	return unverified
}

// usableParts returns the verified uploads and the pieces that the query can read.
func (cb *chainBuilder) usableParts() []*part {
	return slices.DeleteFunc(cb.findParts(0), func(p *part) bool {
		return p.lost != "" || (p.segment == nil && !cb.q.tails)
	})
}

// dropReplaceable takes the copies from each unverified segment of whose offsets a part has any.
func dropReplaceable(unverified []*Segment, parts []*part) {
	for _, s := range unverified {
		if slices.ContainsFunc(parts, func(p *part) bool { return p.overlaps(hole{s.Start, s.End}) }) {
			s.lost = s.Copies[0].stem + bucket.LogSuffix + ": the segment was corrupt when it was uploaded"
			s.damaged = true
			s.Copies = nil
		}
	}
}

// hadRecords reports whether there is evidence that the replica had records at the offsets of a skip.
func (cb *chainBuilder) hadRecords(ctx context.Context, s *skip, parts []*part) (bool, error) {
	within := func(offset uint64) bool { return s.from <= offset && offset < s.next }
	stored := func(p *part) bool {
		if p.segment == nil {
			return within(p.next - 1) // a piece may begin before its first batch
		}
		return s.after != nil && p.segment.Start == s.after.Start && within(p.segment.End)
	}
	if slices.ContainsFunc(s.by.manifest.Empty, within) || slices.ContainsFunc(parts, stored) {
		return true, nil
	}
	if s.after == nil || len(s.after.Copies) == 0 {
		return false, nil
	}

	// Kafka truncates the indexes together with their segment, and other programs do not.
	files, _, err := cb.copies.uploadedSidecars(ctx, s.after)
	if errors.Is(err, errSidecar) {
		return false, nil
	}
	times := kafka.TimeIndex(files[bucket.TimeIndexSuffix])
	n := times.Len()
	return n > 0 && within(s.after.Start+uint64(times.At(n-1).Relative)), err
}

// addLost adds a segment without a copy for the offsets of a skip.
func (cb *chainBuilder) addLost(s skip) {
	why := fmt.Sprintf("a segment was emptied or truncated on the disk of volume %s", s.by.volume.Name)
	epoch := epochsIn(s.by.manifest.Files).At(s.next - 1)
	key := segmentKey{start: s.from}
	if other := cb.segments[key]; other == nil || other.End < s.next {
		cb.segments[key] = &Segment{Start: s.from, End: s.next - 1, epoch: epoch, lost: why, damaged: true}
	}
	cb.lost = append(cb.lost, s)
}

// firstStored returns the offset from which on a piece has all records. Versions up to 0.8.0 let the
// first piece after a damaged segment claim its offsets.
func (cb *chainBuilder) firstStored(p *part) uint64 {
	from := p.from
	for _, s := range cb.lost {
		if s.by.volume == p.of.backup.volume && s.from <= p.from && p.from < s.next && s.next < p.next {
			from = s.next
		}
	}
	return from
}
