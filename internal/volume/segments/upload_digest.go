package segments

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/base/pagedrop"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/volume/digest"
)

// An upload of a segment with a running digest begins without reading the segment. If it adopts an
// object, it never reads it: the object has the bytes that the broker wrote, and its uploader has
// verified them. Otherwise the first pass over the data, for the PUT or an encoding, verifies it.

// dropStep is the number of bytes that are dropped from the page cache at once behind a compression.
const dropStep = 8 << 20

// describeFromDigest is verify for a segment with a running digest. It returns false, and changes
// nothing, if the digest is missing or in doubt, or if the segment is abnormal.
func (u *Upload) describeFromDigest(ctx context.Context, fd int, s Segment, size int64) bool {
	running := u.file.runningDigest()
	if running == nil {
		return false
	}
	u.transfers.hashWritten(u.file)
	result, ok := running.Finish(sys.Reader(fd), size, u.changes)
	if !ok || result.Start != s.Start || u.broker.Follows(result.End, s.Next, u.anchored) != "" {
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
	hadDigest := u.file.ensureUse().digest.Swap(nil) != nil
	if hadDigest && u.file.changes.Load() == u.changes {
		u.transfers.log.Info("an upload begins again, and verifies its segment first", "segment", u.logLink.name, "err", why)
	}
	return refuse(ReasonChanged)
}
