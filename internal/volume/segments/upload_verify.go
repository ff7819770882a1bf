package segments

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/diskpace"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// Verified is a sealed segment that is durable and verified, together with the checksums and
// offsets that its upload needs. It has open descriptors, but has written nothing to the disk. The
// caller must call Begin or Close.
type Verified struct {
	u *Upload
}

// Verify prepares a sealed segment for upload. It flushes the kernel's dirty pages, fsyncs the
// segment, and verifies it in one pass over the data. A segment that fails verification is accepted
// unchanged (see [Upload.Odd]), as soon as the broker will no longer truncate it.
//
// Verify fails with a [*Refused] if the segment must not be uploaded now. If the disk has no space
// for an intent, it fails with ENOSPC before it reads anything.
func (tr *Transfers) Verify(ctx context.Context, p *Partition, s Segment) (_ *Verified, err error) {
	u := &Upload{transfers: tr, p: p, file: s.File, logLink: link{p.dir, s.Name()}}
	defer func() {
		if err != nil {
			u.Close()
		}
	}()
	if s.Active {
		return nil, refuse(ReasonActive)
	}
	if reason := u.refusalReason(); reason != "" {
		return nil, refuse(reason)
	}
	u.broker = tr.table.Broker()
	u.content.Key, err = activeKey(ctx, tr.store)
	if err != nil {
		return nil, err
	}
	if err := tr.disk.Reserve.CheckSpaceForStep(); err != nil {
		return nil, sys.PathError("write", backing.StateDir+"/intents", err)
	}
	if err := u.flushDirtyPages(ctx, s); err != nil {
		return nil, err
	}
	var idle bool
	u.changes, idle = s.File.changesIfIdle()
	if !idle {
		return nil, refuse(ReasonWriting)
	}
	if u.failedVerification(s) {
		if err := u.refuseIfRepairable(s); err != nil { // avoid reading the segment again in vain
			return nil, err
		}
	}
	dir, err := tr.disk.OpenDir(p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	if err := u.checkMarkerPath(dir); err != nil {
		return nil, err
	}
	log, err := u.openLog()
	if err != nil {
		return nil, err
	}
	u.sidecars, err = u.statSidecars(dir, s.Start)
	if err != nil {
		return nil, err
	}
	if err := u.openSidecars(dir, s); err != nil {
		return nil, err
	}
	if err := u.verify(ctx, log, s); err != nil {
		return nil, err
	}
	return &Verified{u}, nil
}

// Close closes the descriptors of a Verified for which Begin was not called.
func (p *Verified) Close() { p.u.Close() }

// refusalReason returns why the partition or the segment's state rules out an upload, or "".
func (u *Upload) refusalReason() layout.Reason {
	if reason := u.p.Reason(); reason != "" {
		return reason
	}
	if u.file.State() != Local {
		return ReasonUploaded
	}
	// Check the segment table after the state, because Unlink returns an uploaded file to the state
	// Local.
	return u.p.uploadBlocker(u.file, u.logLink.name)
}

// flushDirtyPages ensures that the kernel has no dirty pages of the segment or its sidecar files,
// or fails with a [*Refused].
func (u *Upload) flushDirtyPages(ctx context.Context, s Segment) error {
	if !u.transfers.writeback.enabled && u.transfers.writeback.fsync == nil {
		return nil
	}
	fd, err := u.file.open(unix.O_PATH)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := u.transfers.writeback.flushSegment(ctx, u.p, s, fd); err != nil {
		return err
	}
	dir, err := u.transfers.disk.OpenDir(u.p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	for _, suffix := range u.broker.SideSuffixes() {
		name := segment.FormatBaseOffset(s.Start) + suffix
		if err := u.transfers.writeback.flushSidecar(ctx, u.p, s, dir, name); err != nil {
			return err
		}
	}
	return nil
}

// checkMarkerPath fails with a [*Refused] if a directory occupies the name N.uploaded. The marker
// could not be written then, and the segment would be uploaded again and again.
func (u *Upload) checkMarkerPath(dir int) error {
	var st unix.Stat_t
	err := sys.Stat(dir, backing.UploadedName(u.logLink.name), &st)
	switch {
	case errors.Is(err, unix.ENOENT):
		return nil
	case err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR:
		return refuse(ReasonMarkerPath)
	}
	return err
}

// openLog opens the segment and fsyncs it, because not every broker does so.
func (u *Upload) openLog() (int, error) {
	fd, err := u.file.open(unix.O_RDONLY)
	if err != nil {
		return -1, err
	}
	u.fds = append(u.fds, fd)
	return fd, u.transfers.disk.Point("upload:fsync", func() error {
		return sys.PathError("fsync", u.logLink.name, unix.Fsync(fd))
	})
}

// verify reads the segment once, checks its batches and its index, and computes the marker.
func (u *Upload) verify(ctx context.Context, fd int, s Segment) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", u.logLink.name, err)
	}
	if st.Size > maxObject {
		return refuse(ReasonTooLarge)
	}
	// A modification time in the future does not indicate a recent write.
	if age := time.Since(time.Unix(st.Mtim.Unix())); age >= 0 && age < u.broker.QuietTime() {
		return refuse(ReasonWriting)
	}
	if st.Size == 0 {
		return u.noteEmpty(s)
	}
	u.keepPages(fd)
	hasher := remote.NewHasher(u.transfers.store)
	index := u.newIndexVerifier(st.Size)
	r := io.TeeReader(diskpace.Scan(ctx, fd, st.Size), io.MultiWriter(hasher, &u.transfers.verified))
	next := s.Start
	sum, err := segment.Walk(r, st.Size, s.Start, u.broker.Format(), func(b segment.Batch) error {
		u.sparse = u.sparse || b.Cleaned || b.Base != next
		next = b.Last + 1
		return index.Visit(b)
	})
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, unix.EIO):
		return err
	case u.file.changes.Load() != u.changes:
		return refuse(ReasonWriting)
	case err != nil:
		return u.prepareUnverified(ctx, fd, st.Size, s, err)
	}
	if why := u.broker.Follows(sum.End, s.Next, u.anchored); why != "" {
		fault := fmt.Errorf("%s: it ends at offset %d, the next segment starts at %d", why, sum.End, s.Next)
		// No checksum covers a batch's base offset. If the marker recorded a corrupt end offset, a
		// restore would leave out all later segments below that offset.
		if why == layout.Overlap {
			return u.prepareUnverified(ctx, fd, st.Size, s, fault)
		}
		if err := u.markSuspect(s); err != nil {
			return err
		}
		u.Odd = &VerificationError{fault}
	}
	u.oldMessageFormat = sum.Old
	u.Record = marker.Marker{
		Start: s.Start, End: sum.End, Size: st.Size,
		FirstTimestamp: sum.FirstTimestamp, MaxTimestamp: sum.MaxTimestamp,
		LogHash: hasher.Digest(),
	}
	u.useIndex(index)
	u.describe(ctx, fd, hasher)
	return nil
}

// newIndexVerifier returns a verifier for the segment's index. An unreadable index is left out of
// the upload.
func (u *Upload) newIndexVerifier(size int64) *backing.IndexVerifier {
	var raw []byte
	if i := u.indexPosition(); i >= 0 {
		f := u.content.Others[i]
		raw = make([]byte, f.Size)
		if n, _ := f.R.ReadAt(raw, 0); n < len(raw) {
			raw = nil
			u.content.Others = slices.Delete(u.content.Others, i, i+1)
		}
	}
	return backing.NewIndexVerifier(raw, size, u.broker.Format())
}

// indexPosition returns the position of the segment's index in u.content.Others, or -1.
func (u *Upload) indexPosition() int {
	suffix := u.broker.IndexSuffix()
	return slices.IndexFunc(u.content.Others, func(f remote.SidecarFile) bool { return f.Suffix == suffix })
}

// useIndex makes the index part of the upload if it matches the segment. Otherwise the index is
// left out, and reads locate the batches without it.
func (u *Upload) useIndex(p *backing.IndexVerifier) {
	i := u.indexPosition()
	if i < 0 {
		return
	}
	index := u.content.Others[i]
	u.content.Others = slices.Delete(u.content.Others, i, i+1)
	if p.Err() != nil {
		u.transfers.log.Warn("an index does not match its segment and is not used", "segment", u.logLink.name)
		return
	}
	u.content.Index = &index
}
