package objstore

import (
	"bytes"
	"fmt"
	"io"
	"sync"

	"github.com/minio/crc64nvme"
)

// Body is the content of a Put: Size bytes of R from offset 0, and their checksum. The checksum is
// computed before the first attempt, so a store that enforces checksums rejects a source that has
// changed since. Each attempt reads R from the start, possibly from a different goroutine but never
// concurrently. R must stay open until Put returns, and is never read afterwards.
type Body struct {
	R    io.ReaderAt
	Size int64
	// Unlimited, if not nil, provides the same bytes as R without the upload rate limit, for a Put
	// that must read the body before sending it.
	Unlimited io.ReaderAt
	// CRC64NVME is the CRC-64/NVME of the Size bytes, as in the header
	// x-amz-checksum-crc64nvme.
	CRC64NVME uint64
	// CRC32C, if not nil, is the CRC-32C (Castagnoli) of the same bytes, computed in the same pass.
	// It saves a pass over the body for stores that verify this checksum.
	CRC32C *uint32
}

// NewBody reads size bytes of r to compute the checksum. It returns ErrInvalid if r is shorter.
func NewBody(r io.ReaderAt, size int64) (Body, error) {
	sum, err := Checksum(io.NewSectionReader(r, 0, size), size)
	if err != nil {
		return Body{}, err
	}
	return Body{R: r, Size: size, CRC64NVME: sum}, nil
}

// BytesBody returns a Body for b, which must not change until Put returns.
func BytesBody(b []byte) Body {
	return Body{R: bytes.NewReader(b), Size: int64(len(b)), CRC64NVME: crc64nvme.Checksum(b)}
}

// Checksum reads exactly size bytes of r and returns their CRC-64/NVME. If r ends early, the error
// wraps ErrInvalid and io.ErrUnexpectedEOF. Other errors of r are wrapped and returned.
func Checksum(r io.Reader, size int64) (uint64, error) {
	h := crc64nvme.New()
	n, err := io.CopyBuffer(h, io.LimitReader(r, size), make([]byte, min(max(size, 1), 128<<10)))
	if err != nil {
		return 0, fmt.Errorf("read body at %d of %d: %w", n, size, err)
	}
	if n != size {
		return 0, shortBody(n, size)
	}
	return h.Sum64(), nil
}

func shortBody(n, size int64) error {
	return fmt.Errorf("%w: body ended at %d of %d: %w", ErrInvalid, n, size, io.ErrUnexpectedEOF)
}

// Reader returns a new reader of the whole body for one attempt. The reader records errors of the
// source, which HTTP transports tend to hide.
func (b Body) Reader() *BodyReader {
	return &BodyReader{s: io.NewSectionReader(b.R, 0, b.Size), size: b.Size}
}

// Ahead is like Reader, but bypasses the upload rate limit. It is for a pass that sends nothing.
func (b Body) Ahead() *BodyReader {
	if b.Unlimited != nil {
		b.R = b.Unlimited
	}
	return b.Reader()
}

// BodyReader reads a Body on behalf of a transport, which may still be reading after its caller has
// given up. It is safe for concurrent use.
type BodyReader struct {
	size int64

	mu     sync.Mutex // held while the source is read, so that Close waits
	s      *io.SectionReader
	pos    int64
	err    error
	closed bool
}

// Read implements io.Reader. If the source ends before the body's size, the error is not io.EOF.
func (r *BodyReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return 0, fmt.Errorf("%w: read of a closed body", ErrInvalid)
	}
	n, err := r.s.Read(p)
	r.pos += int64(n)
	if err == io.EOF && r.pos < r.size {
		err = shortBody(r.pos, r.size)
	}
	if err == nil || err == io.EOF {
		return n, err
	}
	err = fmt.Errorf("read body at %d: %w", r.pos, err)
	if r.err == nil {
		r.err = err
	}
	return n, err
}

// Seek implements io.Seeker, because a request signer or a transport may rewind the body.
func (r *BodyReader) Seek(offset int64, whence int) (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	pos, err := r.s.Seek(offset, whence)
	if err == nil {
		r.pos = pos
	}
	return pos, err
}

// Err returns the first error of the source, or nil.
func (r *BodyReader) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// Close waits for any read of the source to finish. Later reads fail.
func (r *BodyReader) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	return nil
}
