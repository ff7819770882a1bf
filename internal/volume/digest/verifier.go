package digest

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// ErrMismatch means that a segment is corrupt, or does not match its running digest or its index.
var ErrMismatch = errors.New("the segment does not verify as it was written")

// Walk verifies each batch of a segment with the base offset start, and shows it to index.
func Walk(data io.Reader, size int64, start uint64, format segment.Format, index *backing.IndexVerifier) (Contents, error) {
	contents := newContents(start)
	summary, err := segment.Walk(data, size, start, format, func(b segment.Batch) error {
		contents.add(b)
		return index.Visit(b)
	})
	contents.Summary = summary
	return contents, err
}

// A Verifier reads a segment for its upload, and verifies it on the way: the checksum of each batch,
// the index, and the result of the running digest. After a mismatch, every read fails with
// ErrMismatch. That includes the read of the last bytes, so that a PUT never completes an object that
// another replica could adopt.
//
// It verifies the first read of each byte in sequence. Reads may be repeated, as by the retry of a
// PUT, whose bytes the checksum of the body covers. All methods may be called in parallel.
type Verifier struct {
	file io.ReaderAt
	want Result

	mu       sync.Mutex // guards the fields below; not held while the file is read
	position int64      // the bytes below have been passed to the walk
	pending  []byte     // what the walk has yet to take of the current read
	err      error      // the verdict so far

	// segment.Walk pulls its data, so it runs as a coroutine, which yields whenever pending is empty.
	resume func() (struct{}, bool)
	stop   func()
}

// NewVerifier returns a Verifier of file, which the caller must close.
func NewVerifier(file io.ReaderAt, want Result, format segment.Format, index *backing.IndexVerifier) *Verifier {
	v := &Verifier{file: file, want: want}
	v.resume, v.stop = iter.Pull(func(yield func(struct{}) bool) {
		v.err = v.walk(pendingReader{v, yield}, format, index)
	})
	return v
}

// walk verifies the whole segment.
func (v *Verifier) walk(data io.Reader, format segment.Format, index *backing.IndexVerifier) error {
	hasher := xxh3.New()
	contents, err := Walk(io.TeeReader(data, hasher), v.want.Size, v.want.Start, format, index)
	switch {
	case errors.Is(err, io.ErrClosedPipe):
		return io.ErrClosedPipe
	case err != nil:
		return fmt.Errorf("%w: %w", ErrMismatch, err)
	case hasher.Sum128().Bytes() != v.want.Digest || contents != v.want.Contents:
		return fmt.Errorf("%w: it has other bytes than the broker wrote", ErrMismatch)
	case index.Err() != nil:
		return fmt.Errorf("%w: its index: %w", ErrMismatch, index.Err())
	}
	return nil
}

// ReadAt implements io.ReaderAt.
func (v *Verifier) ReadAt(p []byte, off int64) (int, error) {
	n, err := v.file.ReadAt(p, off)
	end := min(off+int64(n), v.want.Size)

	v.mu.Lock()
	defer v.mu.Unlock()
	if v.err == nil && off <= v.position && v.position < end {
		v.pending = p[v.position-off : end-off]
		v.position = end
		v.resume()
		v.pending = nil
	}
	if v.err != nil {
		return 0, v.err
	}
	return n, err
}

// Verified returns how many bytes have been read in sequence, and ErrMismatch after a mismatch. The
// segment is verified if these are its size and nil.
func (v *Verifier) Verified() (int64, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.position, v.err
}

// Close ends an unfinished verification, whose further reads fail. It may be called more than once.
func (v *Verifier) Close() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.stop == nil {
		return
	}

	if v.position == 0 { // the walk has not begun, and never will
		v.err = io.ErrClosedPipe
	}
	v.stop()
	v.resume, v.stop = nil, nil // frees the index, while an upload waits to adopt an object
}

// pendingReader is the input of a Verifier's walk.
type pendingReader struct {
	v     *Verifier
	yield func(struct{}) bool
}

func (r pendingReader) Read(p []byte) (int, error) {
	for len(r.v.pending) == 0 {
		if !r.yield(struct{}{}) {
			return 0, io.ErrClosedPipe
		}
	}
	n := copy(p, r.v.pending)
	r.v.pending = r.v.pending[n:]
	return n, nil
}
