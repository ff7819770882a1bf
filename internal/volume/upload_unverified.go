package volume

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume/digest"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// A partition is evicted in order, so one abnormal segment must not keep all later segments local.
// An empty segment needs no object. A segment that fails verification is uploaded unchanged, with
// block checksums in its sidecar object, unless the store has a good copy: see upload_good_copy.go.

// VerificationError reports that a sealed segment failed verification, because it is corrupt or has
// an unknown format.
type VerificationError struct{ Err error }

func (e *VerificationError) Error() string { return "segment failed verification: " + e.Err.Error() }

func (e *VerificationError) Unwrap() error { return e.Err }

// prepareUnverified prepares the upload of a segment that failed verification, and computes its
// block checksums. end is the last offset for its marker.
func (u *Upload) prepareUnverified(ctx context.Context, fd int, size int64, end uint64, why error) error {
	if err := u.markSuspect(u.segment); err != nil {
		return err
	}
	scanned, complete, err := u.payload.ScanOpaque(ctx, fd, size)
	switch {
	case err != nil:
		return err
	case !complete || u.file.changes.Load() != u.changes:
		return refuse(status.ReasonWriting)
	}

	u.differsFromWritten(fd, size, scanned.Digest()) // the written digest identifies a good copy
	u.Anomaly = &VerificationError{why}
	u.goodCopy.wanted = !IsKept(u.file)
	u.sparse = true
	u.Record = u.payload.DescribeOpaque(ctx, scanned, end)
	return nil
}

// reportDamage alerts the operator to damage that the broker would not notice.
func (u *Upload) reportDamage(why error) {
	u.transfers.log.Error("a segment was damaged before its upload; another replica's copy replaces it if the store has one; check the disk",
		"segment", join(u.p.Path(), u.logLink.name), "err", why, alert.Event())
}

// endsEarly reports whether a Kafka segment lacks offsets before its successor, although nothing shows
// that the log cleaner has worked on it, and no operator has accepted it. That is no proof of damage:
// the log may have been compacted before this mount saw it, or restored with a gap.
func (u *Upload) endsEarly(c digest.Contents) bool {
	hasGap := c.Batches == 0 || c.End+1 < u.segment.Next
	return hasGap && !c.Sparse && u.broker.Kind() == layout.Kafka && !u.p.Compacted() && !IsKept(u.file)
}

// findTruncation reports and returns an error if a segment that ends early once had offsets from missing
// on. Its indexes show that, because the broker, its cleaner and a restore keep them in step with
// the data. Kafka adds an entry to the time index when it seals a segment.
func (u *Upload) findTruncation(missing uint64) error {
	s := u.segment
	fault := fmt.Errorf("it was truncated, and lacks the offsets %d to %d", missing, s.Next-1)
	if u.failedVerification(s) { // log recovery may have rebuilt the indexes since
		return fault
	}

	if !u.payload.IndexEndsIn(missing, s.Next) {
		return nil
	}
	u.reportDamage(fault)
	return fault
}

// verifyEmpty is verify for a segment without data.
func (u *Upload) verifyEmpty() error {
	s := u.segment
	if !u.endsEarly(digest.Contents{}) {
		return u.noteEmpty(s)
	}
	if fault := u.findTruncation(s.Start); fault != nil {
		u.Anomaly = &VerificationError{fault}
		if err := u.markSuspect(s); err != nil {
			return err
		}
	}
	return u.needCopy(func() error { return u.noteEmpty(s) })
}

// noteEmpty records that the segment is empty, and returns a [*Refused] because there is nothing to
// upload.
func (u *Upload) noteEmpty(s Segment) error {
	if u.p.Compacted() { // it needs a manifest even if the cleaner has emptied all segments
		if _, err := u.transfers.ensureIncarnation(u.p); err != nil {
			return err
		}
	}
	u.p.withEntry(s, func(e *segmentEntry) {
		e.empty = u.changes + 1
		u.p.segments.hasEmpty = true
		u.p.markDirty()
	})
	return refuse(status.ReasonEmpty)
}

// markSuspect records that the segment failed verification. It returns a [*Refused] if the broker
// may still repair the segment.
func (u *Upload) markSuspect(s Segment) error {
	u.p.withEntry(s, func(e *segmentEntry) { e.unverified = u.changes + 1 })
	return u.refuseIfRepairable(s)
}

// refuseIfRepairable returns a [*Refused] as long as the broker's checkpoints keep the segment
// local. Until then, log recovery may truncate or repair the segment, and an upload would gain
// nothing.
func (u *Upload) refuseIfRepairable(s Segment) error {
	bounds, err := u.transfers.table.Bounds()
	if err != nil {
		return refuse(status.ReasonBounds)
	}
	if reason := layout.IgnoreCompaction(bounds).Evictable(u.p.Name(), u.p.Created(), s.Next); reason != "" {
		return refuse(reason)
	}
	return nil
}

// failedVerification reports whether the segment has failed verification at the current value of
// its change counter.
func (u *Upload) failedVerification(s Segment) (yes bool) {
	u.p.withEntry(s, func(e *segmentEntry) { yes = e.unverified == u.changes+1 })
	return yes
}
