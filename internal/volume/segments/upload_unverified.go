package segments

import (
	"context"
	"io"

	"github.com/tierfs/tierfs/internal/base/diskpace"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// A partition is evicted in order, so one abnormal segment must not keep all later segments local.
// An empty segment needs no object. A segment that fails verification is uploaded unchanged, with
// block checksums in its sidecar object.

// VerificationError reports that a sealed segment failed verification, because it is corrupt or has
// an unknown format.
type VerificationError struct{ Err error }

func (e *VerificationError) Error() string { return "segment failed verification: " + e.Err.Error() }

func (e *VerificationError) Unwrap() error { return e.Err }

// prepareUnverified prepares the upload of a segment that failed verification, and computes its
// block checksums.
func (u *Upload) prepareUnverified(ctx context.Context, fd int, size int64, s Segment, why error) error {
	if err := u.markSuspect(s); err != nil {
		return err
	}
	hasher := remote.NewHasher(u.transfers.store)
	blocks := new(segment.BlockChecksumsWriter)
	r := diskpace.Scan(ctx, fd, size)
	n, err := io.CopyBuffer(io.MultiWriter(hasher, blocks), r, make([]byte, 1<<20))
	switch {
	case err != nil:
		return err
	case n != size || u.file.changes.Load() != u.changes:
		return refuse(ReasonWriting)
	}
	u.Odd = &VerificationError{why}
	u.sparse = true
	u.Record = marker.Marker{Start: s.Start, End: s.Next - 1, Size: size, LogHash: hasher.Digest()}
	u.content.BlockChecksums = blocks
	u.describe(hasher.Body(uploadReader(ctx, fd), size))
	return nil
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
	return refuse(ReasonEmpty)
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
		return refuse(ReasonBounds)
	}
	if reason := layout.IgnoreCompaction(bounds).Evictable(u.p.Name(), s.Next); reason != "" {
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
