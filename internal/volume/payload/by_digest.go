package payload

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux/pagedrop"
	"github.com/tierfs/tierfs/internal/volume/digest"
	"github.com/tierfs/tierfs/marker"
)

// An upload of a segment with a running digest begins without reading the segment. If it adopts an
// object, it never reads it: the object has the bytes that the broker wrote, and its uploader has
// verified them. Otherwise the first pass over the data, for the PUT or an encoding, verifies it.

// DropStep is the number of bytes that are dropped from the page cache at once behind a compression.
const DropStep = 8 << 20

// DescribeByDigest returns the marker of the segment that the broker has written. If a read of its
// body finds other bytes, it fails with the result of onMismatch.
func (p *Payload) DescribeByDigest(ctx context.Context, fd int, size int64, written digest.Result, onMismatch func(error) error) marker.Marker {
	// The index counts as valid until the verifier has compared it with the batches.
	index := p.newIndexVerifier(size)
	p.useIndex(new(backing.IndexVerifier))

	verifier := digest.NewVerifier(pacedReader(ctx, fd), written, p.opt.Broker.Format(), index)
	p.reader = &verifyingReader{fd: fd, verifier: verifier, total: p.opt.Verified, onMismatch: onMismatch}
	written.Body.R = p.reader
	return p.describe(markerOf(written.Contents, written.Digest), written.Body)
}

// ByDigest reports whether DescribeByDigest has described the segment.
func (p *Payload) ByDigest() bool { return p.reader != nil }

// CheckVerified fails unless the reads since DescribeByDigest have verified size bytes.
func (p *Payload) CheckVerified(size int64) error {
	verified, err := p.reader.verifier.Verified()
	if err == nil && verified < size {
		return errors.New("the upload has not read the segment in sequence")
	}
	return err
}

// A verifyingReader reads a segment that has been described by its running digest.
type verifyingReader struct {
	fd         int
	verifier   *digest.Verifier
	total      *Counter
	onMismatch func(error) error

	counted    atomic.Int64 // bytes that total includes
	dropBehind atomic.Bool  // set if the verified bytes will not be read again
}

func (r *verifyingReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := r.verifier.ReadAt(p, off)
	if errors.Is(err, digest.ErrMismatch) {
		return 0, r.onMismatch(err)
	}

	verified, _ := r.verifier.Verified()
	before := r.counted.Swap(verified)
	r.total.Add(verified - before)
	if r.dropBehind.Load() && verified/DropStep > before/DropStep {
		pagedrop.Drop(r.fd, before-before%DropStep, verified)
	}
	return n, err
}
