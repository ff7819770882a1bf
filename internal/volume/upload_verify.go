package volume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/payload"
	"github.com/tierfs/tierfs/metrics/status"
)

// Verification is the first step of an upload. It reads the segment, and computes its marker: the
// offsets, size and digest that stand for the data once the local copy is gone. A segment with a
// running digest is not read in this step. Package payload reads the data, and this file judges it.
//
// No lock is held meanwhile, so the broker can still change the file, as when a follower truncates
// its log. Each change increments File.changes. The upload notes that counter before it reads, and
// is refused if the counter differs later. Otherwise the marker could describe outdated bytes.

// Verified is a sealed segment that is durable, together with the checksums and offsets that its
// upload needs. It is verified, or will be when the upload reads it. It has open descriptors, but has
// written nothing to the disk. The caller must call Begin or Close.
type Verified struct {
	u *Upload
}

// Verify prepares a sealed segment for upload. It flushes the kernel's dirty pages, fsyncs the
// segment, and verifies it in one pass over the data, unless it has a running digest. A segment that
// fails verification is accepted unchanged (see [Upload.Anomaly]), as soon as the broker will no longer
// truncate it.
//
// Verify fails with a [*Refused] if the segment must not be uploaded now. If the disk has no space
// for an intent, it fails with ENOSPC before it reads anything.
func (tr *Transfers) Verify(ctx context.Context, p *Partition, s Segment) (_ *Verified, err error) {
	u := &Upload{transfers: tr, p: p, segment: s, file: s.File, logLink: newLink(p.dir, s.Name())}
	defer func() {
		if err != nil {
			u.Close()
		}
	}()

	if s.Active {
		return nil, refuse(status.ReasonActive)
	}
	if reason := u.refusalReason(); reason != "" {
		return nil, refuse(reason)
	}
	if p.AwaitsCommit(s) {
		return nil, refuse(status.ReasonInWAL)
	}
	u.broker = tr.table.Broker()

	// Without its encryption key or space for its intent, the upload would fail later, and each
	// retry would read the whole segment in vain.
	key, err := activeKey(ctx, tr.store)
	if err != nil {
		return nil, err
	}
	u.payload = payload.New(payload.Options{
		Store: tr.store, Key: key, Broker: u.broker, Topic: p.Name().Topic, Start: s.Start,
		SpoolDir: tr.disk.State, Verified: &tr.verified, Log: tr.log,
	})
	if err := tr.disk.Reserve.CheckSpaceForStep(); err != nil {
		return nil, linux.PathError("write", backing.StateDir+"/intents", err)
	}

	// The broker's last writes may not have reached the backing file. Their write-back counts as a
	// change, so flush them before noting the counter.
	if err := u.flushDirtyPages(ctx, s); err != nil {
		return nil, err
	}
	changes, idle := s.File.changesIfIdle()
	if !idle {
		return nil, refuse(status.ReasonWriting)
	}
	u.changes = changes

	// The same bytes would fail again. Do not read them until they may be uploaded unverified.
	if u.failedVerification(s) {
		if err := u.refuseIfRepairable(s); err != nil {
			return nil, err
		}
	}

	dir, err := tr.disk.OpenDir(p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)

	fd, err := u.openFiles(dir, s)
	if err != nil {
		return nil, err
	}
	if err := u.verify(ctx, fd, s); err != nil {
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
		return status.ReasonUploaded
	}

	// Check the segment table after the state. Unlink returns an uploaded file to the state Local,
	// so a segment that is deleted between the two checks would pass both in the other order.
	return u.p.uploadBlocker(u.segment)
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
	for _, suffix := range u.broker.SidecarSuffixes() {
		name := segment.FormatBaseOffset(s.Start) + suffix
		if err := u.transfers.writeback.flushSidecar(ctx, u.p, s, dir, name); err != nil {
			return err
		}
	}
	return nil
}

// openFiles opens the segment and its sidecar files, such as its indexes, and returns the segment's
// descriptor. [Upload.Close] closes them all.
func (u *Upload) openFiles(dir int, s Segment) (fd int, err error) {
	if err := u.checkMarkerPath(dir); err != nil {
		return -1, err
	}
	fd, err = u.openLog()
	if err != nil {
		return -1, err
	}
	if err := u.p.CheckReadable(fd, s.Name()); err != nil {
		return -1, err
	}

	// Note the sidecar files' attributes before opening them, so that the upload is refused later
	// if the broker rewrites or replaces one from now on.
	u.sidecars, err = u.statSidecars(dir, s.Start)
	if err != nil {
		return -1, err
	}
	return fd, u.openSidecars(dir, s)
}

// checkMarkerPath fails with a [*Refused] if a directory occupies the name N.uploaded. The marker
// could not be written then, and the segment would be uploaded again and again.
func (u *Upload) checkMarkerPath(dir int) error {
	var st unix.Stat_t
	err := linux.Stat(dir, backing.UploadedName(u.logLink.name), &st)
	switch {
	case errors.Is(err, unix.ENOENT):
		return nil
	case err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR:
		return refuse(status.ReasonMarkerPath)
	}
	return err
}

// openLog opens the segment and fsyncs it, because not every broker does so. A power failure could
// otherwise leave a marker next to a file that lacks the uploaded bytes.
func (u *Upload) openLog() (int, error) {
	fd, err := u.file.open(unix.O_RDONLY)
	if err != nil {
		return -1, err
	}
	u.fds = append(u.fds, fd)

	return fd, u.transfers.disk.Point("upload:fsync", func() error {
		return linux.PathError("fsync", u.logLink.name, unix.Fsync(fd))
	})
}

// verify reads the segment, checks its batches and its index, and sets u.Record to its marker. It
// passes a corrupt segment to prepareUnverified, which treats the content as opaque bytes.
func (u *Upload) verify(ctx context.Context, fd int, s Segment) error {
	size, err := u.sealedSize(fd)
	if err != nil {
		return err
	}
	u.noteKept(fd, size)
	if size == 0 {
		return u.verifyEmpty()
	}

	u.keepPages(fd)
	if u.describeFromDigest(ctx, fd, s, size) {
		return nil
	}

	scanned, err := u.payload.Scan(ctx, fd, size)

	// Rule out the other causes of an error before the segment counts as corrupt.
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, unix.EIO):
		return u.needCopy(func() error { return err })
	case u.file.changes.Load() != u.changes:
		return refuse(status.ReasonWriting)
	case err != nil:
		return u.prepareUnverified(ctx, fd, size, s.Next-1, err)
	case u.differsFromWritten(fd, size, scanned.Digest()):
		return u.prepareUnverified(ctx, fd, size, s.Next-1, errNotAsWritten)
	}

	// The marker of a truncated segment has its true end, so that readers of the store see the gap.
	if u.endsEarly(scanned.Contents) {
		u.goodCopy.wanted = true
		if fault := u.findTruncation(scanned.End + 1); fault != nil {
			return u.prepareUnverified(ctx, fd, size, scanned.End, fault)
		}
	}

	// No checksum covers a batch's base offset, so compare the end with the next segment's start.
	if why := u.broker.Follows(scanned.End, s.Next, u.anchored); why != "" {
		fault := fmt.Errorf("%s: it ends at offset %d, the next segment starts at %d", why, scanned.End, s.Next)

		// Suppose that the segments start at 0, 100 and 200, and a flipped bit makes the first end
		// at 355 instead of 99. With that end in its marker, a restore would omit the other two.
		if why == layout.Overlap {
			return u.prepareUnverified(ctx, fd, size, s.Next-1, fault)
		}

		// An unexpected gap hides no other segment. It is reported, but gets an ordinary marker.
		if err := u.markSuspect(s); err != nil {
			return err
		}
		u.Anomaly = &VerificationError{fault}
	}

	u.sparse = scanned.Sparse
	u.Record = u.payload.DescribeValid(ctx, scanned)
	return nil
}

// sealedSize returns the segment's size. It fails with a [*Refused] if the segment is too large for
// one PUT, or was written so recently that its broker may still append to it.
func (u *Upload) sealedSize(fd int) (int64, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return 0, linux.PathError("stat", u.logLink.name, err)
	}
	if st.Size > maxObject {
		return 0, refuse(status.ReasonTooLarge)
	}

	// A modification time in the future is no recent write, and must not delay the upload.
	age := time.Since(time.Unix(st.Mtim.Unix()))
	if age >= 0 && age < u.broker.QuietTime() {
		return 0, refuse(status.ReasonWriting)
	}
	return st.Size, nil
}
