package volume

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/pagedrop"
	"github.com/tierfs/tierfs/internal/volume/digest"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// An upload of a segment with a running digest begins without reading the segment. If it adopts an
// object, it never reads it: the object has the bytes that the broker wrote, and its uploader has
// verified them. Otherwise the first pass over the data, for the PUT or an encoding, verifies it.

// MismatchAttribute names the extended attribute of a backing file that did not match its running
// digest. It has the XXH3-128 that the file had then, followed by that of the broker's writes.
const MismatchAttribute = "trusted.tierfs.mismatch"

var errNotAsWritten = errors.New("it has other bytes than the broker wrote")

// dropStep is the number of bytes that are dropped from the page cache at once behind a compression.
const dropStep = 8 << 20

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

	// The index counts as valid until the verifier has compared it with the batches.
	index := u.newIndexVerifier(size)
	u.useIndex(new(backing.IndexVerifier))
	u.setRecord(result.Contents, result.Digest)

	verifier := digest.NewVerifier(uploadReader(ctx, fd), result, u.broker.Format(), index)
	u.reader = &verifyingReader{u: u, fd: fd, verifier: verifier}
	result.Body.R = u.reader
	u.describe(result.Body)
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
	if saved, _, ok := savedMismatch(fd); ok && saved == found {
		return true
	}
	written, ok := u.finishDigest(fd, size)
	if !ok || written.Digest == found {
		return false
	}

	err := unix.Fsetxattr(fd, MismatchAttribute, slices.Concat(found[:], written.Digest[:]), 0)
	if err != nil {
		u.transfers.log.Warn("cannot save that a segment is damaged", "segment", u.logLink.name, "err", err)
	}
	u.reportDamage(errNotAsWritten)
	return true
}

// savedMismatch returns the two digests in a file's MismatchAttribute, or false if it has none.
func savedMismatch(fd int) (found, written marker.Digest, ok bool) {
	var value [2 * len(found)]byte
	n, err := unix.Fgetxattr(fd, MismatchAttribute, value[:])
	return marker.Digest(value[:len(found)]), marker.Digest(value[len(found):]), err == nil && n == len(value)
}

// A verifyingReader reads a segment that has been described by its running digest.
type verifyingReader struct {
	u        *Upload
	fd       int
	verifier *digest.Verifier

	counted    atomic.Int64 // bytes that Transfers.verified includes
	dropBehind atomic.Bool  // set if the verified bytes will not be read again
}

// ReadAt fails with a [*Refused] after a mismatch.
func (r *verifyingReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := r.verifier.ReadAt(p, off)
	if errors.Is(err, digest.ErrMismatch) {
		return 0, r.u.distrustDigest(err)
	}

	verified, _ := r.verifier.Verified()
	before := r.counted.Swap(verified)
	r.u.transfers.verified.Add(verified - before)
	if r.dropBehind.Load() && verified/dropStep > before/dropStep {
		pagedrop.Drop(r.fd, before-before%dropStep, verified)
	}
	return n, err
}

// refuseIfUnverified fails with a [*Refused] if the upload has objects of its own, and has not
// verified all of the segment.
func (u *Upload) refuseIfUnverified() error {
	if u.reader == nil || len(u.Objects) == 0 {
		return nil
	}
	verified, err := u.reader.verifier.Verified()
	if err == nil && verified < u.Record.Size {
		err = errors.New("the upload has not read the segment in sequence")
	}
	if err != nil {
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
