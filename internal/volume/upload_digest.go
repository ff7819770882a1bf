package volume

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/digest"
	"github.com/tierfs/tierfs/internal/volume/payload"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

var errNotAsWritten = errors.New("it has other bytes than the broker wrote")

// describeFromDigest is verify for a segment with a running digest. It returns false, and changes
// nothing, if the digest is missing or in doubt, or if the segment is abnormal.
func (u *Upload) describeFromDigest(ctx context.Context, fd int, s Segment, size int64) bool {
	if rare := u.file.rare(); rare != nil && rare.upload.verifyFirst.Load() {
		return false
	}
	result, ok := u.finishDigest(fd, size)
	if !ok || result.End < s.Start { // only the verifier checks the order of the batches
		return false
	}
	if u.broker.Follows(result.End, s.Next, u.anchored) != "" || u.endsEarly(result.Contents) {
		return false
	}

	u.sparse = result.Sparse
	u.Record = u.payload.DescribeByDigest(ctx, fd, size, result, u.distrustDigest)
	return true
}

// finishDigest returns what the broker has written, or false if no running digest covers the file.
func (u *Upload) finishDigest(fd int, size int64) (digest.Result, bool) {
	running := u.file.runningDigest()
	if running == nil {
		return digest.Result{}, false
	}
	u.transfers.hashWritten(u.file)
	result, ok := running.Finish(linux.Reader(fd), size, u.changes)
	return result, ok && result.Start == u.segment.Start
}

// differsFromWritten reports whether a file with the digest found has other bytes than the broker
// wrote. It saves that finding with the file, because the running digest ends with this process and
// with an upload, and the bytes may pass every other test.
func (u *Upload) differsFromWritten(fd int, size int64, found marker.Digest) bool {
	if saved, _, ok := payload.SavedMismatch(fd); ok && saved == found {
		return true
	}
	written, ok := u.finishDigest(fd, size)
	if !ok || written.Digest == found {
		return false
	}

	err := payload.SaveMismatch(fd, found, written.Digest)
	if err != nil {
		u.transfers.log.Warn("cannot save that a segment is damaged", "segment", u.logLink.name, "err", err)
	}
	u.reportDamage(errNotAsWritten)
	return true
}

// refuseIfUnverified fails with a [*Refused] if the upload has objects of its own, and has not
// verified all of the segment.
func (u *Upload) refuseIfUnverified() error {
	if !u.payload.ByDigest() || len(u.Objects) == 0 {
		return nil
	}
	if err := u.payload.CheckVerified(u.Record.Size); err != nil {
		return u.distrustDigest(err)
	}
	return nil
}

// distrustDigest makes the next upload verify the segment before it begins, which also finds and
// reports the cause. It returns the [*Refused] for this upload.
func (u *Upload) distrustDigest(why error) error {
	isFirst := !u.file.ensureRare().upload.verifyFirst.Swap(true)
	if isFirst && u.file.changes.Load() == u.changes {
		u.transfers.log.Info("an upload begins again, and verifies its segment first", "segment", u.logLink.name, "err", why)
	}
	return refuse(status.ReasonChanged)
}
