package tier

import (
	"context"
	"io"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// A segment that is not what its broker writes must not keep all behind it local. One without a byte needs no object. One whose
// bytes do not prove themselves gets sums of its own, among the files beside it, and is uploaded as it is.

// NotWhole says that a sealed segment is not what its broker writes, or not in a form that is known.
type NotWhole struct{ Err error }

func (e *NotWhole) Error() string { return "segment failed verification: " + e.Err.Error() }
func (e *NotWhole) Unwrap() error { return e.Err }

// prepareUnverified prepares the upload of a segment whose bytes do not prove themselves.
func (u *Upload) prepareUnverified(ctx context.Context, fd int, size int64, s Segment, why error) error {
	if err := u.markSuspect(s); err != nil {
		return err
	}
	hasher, blocks := remote.NewHasher(), new(segment.SumsWriter)
	r := sys.WithContext(ctx, io.NewSectionReader(sys.Reader(fd), 0, size))
	n, err := io.CopyBuffer(io.MultiWriter(hasher, blocks), r, make([]byte, 1<<20))
	switch {
	case err != nil:
		return err
	case n != size || u.file.changes.Load() != u.changes:
		return refuse(ReasonWriting)
	}
	u.Odd = &NotWhole{why}
	u.Record = marker.Record{Start: s.Start, End: s.Next - 1, Size: size, LogHash: hasher.Digest()}
	u.content.Sums = blocks
	return u.addObjects(ctx, fd, hasher)
}

// Odd says in what way a segment is not what its broker writes, though an object has it as it is; empty: in none.
func (s Segment) Odd() layout.Reason {
	switch {
	case !hasObject(s.State):
	case s.Record.Flags&marker.FlagSums != 0:
		return ReasonNotWhole
	case !s.Active && s.Record.End >= s.Next:
		return layout.Overlap
	}
	return ""
}

// noteEmpty notes that the segment has no bytes, and refuses it: there is nothing to upload.
func (u *Upload) noteEmpty(s Segment) error {
	u.p.withEntry(s, func(e *segmentEntry) {
		e.empty = u.changes + 1
		u.p.hasEmpty = true
		u.p.markDirty()
	})
	return refuse(ReasonEmpty)
}

// markSuspect notes that the segment is not what its broker writes, and refuses it while the broker may yet repair it.
func (u *Upload) markSuspect(s Segment) error {
	u.p.withEntry(s, func(e *segmentEntry) { e.unverified = u.changes + 1 })
	return u.refuseIfRepairable(s)
}

// refuseIfRepairable refuses a segment for as long as the broker's checkpoints keep it local: until then a start may cut or repair it, and
// nothing would be won by an upload.
func (u *Upload) refuseIfRepairable(s Segment) error {
	bounds, err := u.v.Bounds()
	if err != nil {
		return refuse(ReasonBounds)
	}
	if reason := bounds.Evictable(u.p.Name(), s.Next); reason != "" {
		return refuse(reason)
	}
	return nil
}
