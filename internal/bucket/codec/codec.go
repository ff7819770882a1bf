// Package codec implements the two formats of encoded objects: a seekable zstd stream, and an age
// v1 file. The programs zstd and age decode them. Both formats consist of independent blocks, so any
// range of the content can be decoded from one range of the object. docs/reference/formats.md specifies them.
package codec

import (
	"errors"
	"fmt"
	"io"

	"github.com/minio/crc64nvme"

	"github.com/tierfs/tierfs/internal/objstore"
)

var (
	// ErrCorrupt means that the bytes of an encoded object cannot be decoded. It matches
	// objstore.ErrChecksum.
	ErrCorrupt = fmt.Errorf("corrupt encoded object: %w", objstore.ErrChecksum)

	// ErrChanged means that content no longer has the bytes that were verified, as when a file has
	// been written since. It matches objstore.ErrChecksum.
	ErrChanged = fmt.Errorf("the content changed after it was verified: %w", objstore.ErrChecksum)
)

// A Label says what an object contains. It is stored in the object, and a reader names the label
// that it expects, so that one intact object cannot be taken for another.
type Label [16]byte

// ReadFunc returns n bytes of an object from offset off. A call may cost a GET.
type ReadFunc func(off, n int64) ([]byte, error)

// ReadFrom returns the ReadFunc of r.
func ReadFrom(r io.ReaderAt) ReadFunc {
	return func(off, n int64) ([]byte, error) {
		b := make([]byte, n)
		return b, readContent(r, b, off)
	}
}

// readContent fills b from content, whose size is known. A short read thus means a truncation.
func readContent(content io.ReaderAt, b []byte, off int64) error {
	n, err := content.ReadAt(b, off)
	switch {
	case n == len(b):
		return nil
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return ErrChanged
	}
	return err
}

// A Decoder decodes ranges of one object. It makes no requests itself, so a range costs one GET.
// The methods may be called in parallel, and only with a non-empty range inside the content.
type Decoder interface {
	// Size returns the size of the content in bytes.
	Size() int64

	// Locate returns the range of stored bytes that is needed for n bytes of content at off.
	Locate(off, n int64) (storedOff, storedN int64)

	// Decode returns a reader of n bytes of content at off, given the range that Locate returned.
	// The reader returns the errors of stored, and ErrCorrupt for invalid bytes.
	Decode(stored io.Reader, off, n int64) io.Reader
}

// blocks is the Decoder of content that is stored in blocks, all but the last of the same size.
type blocks struct {
	size, blockSize int64
	// start returns the stored position of block i, or the end of the last block.
	start func(i int64) int64
	// newDecode returns a decoding function for the use of one reader. The reader calls done once it
	// has returned its last byte; an abandoned reader does not.
	newDecode func() (decode decodeFunc, done func())
}

// decodeFunc verifies and decodes block i. It may overwrite stored. The result is valid until the
// next call.
type decodeFunc func(stored []byte, i int64) ([]byte, error)

func (b *blocks) Size() int64 { return b.size }

func (b *blocks) Locate(off, n int64) (storedOff, storedN int64) {
	storedOff = b.start(off / b.blockSize)
	return storedOff, b.start((off+n-1)/b.blockSize+1) - storedOff
}

func (b *blocks) Decode(stored io.Reader, off, n int64) io.Reader {
	decode, done := b.newDecode()
	return &blockReader{blocks: b, decode: decode, done: done, stored: stored, pos: off, end: off + n}
}

type blockReader struct {
	*blocks
	decode   decodeFunc
	done     func()
	stored   io.Reader
	pos, end int64  // in the content
	buf      []byte // for a stored block
	rest     []byte // the content from pos to the end of its block
	err      error
}

func (r *blockReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 && r.err == nil {
		r.err = r.next()
	}
	if r.err != nil {
		return 0, r.err
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	r.pos += int64(n)
	if r.pos == r.end {
		r.rest = nil
		r.err = io.EOF
		r.done()
	}
	return n, nil
}

func (r *blockReader) next() error {
	i := r.pos / r.blockSize
	first, size := i*r.blockSize, r.start(i+1)-r.start(i)
	if int64(cap(r.buf)) < size {
		r.buf = make([]byte, size, size+size/8) // the next block may be a little larger
	}
	if _, err := io.ReadFull(r.stored, r.buf[:size]); err == io.EOF || err == io.ErrUnexpectedEOF {
		return fmt.Errorf("%w: %w", objstore.ErrShort, io.ErrUnexpectedEOF)
	} else if err != nil {
		return err
	}
	block, err := r.decode(r.buf[:size], i)
	if want := min(r.blockSize, r.size-first); err == nil && int64(len(block)) != want {
		err = fmt.Errorf("it has %d bytes instead of %d", len(block), want)
	}
	if err != nil {
		return fmt.Errorf("%w: block %d: %v", ErrCorrupt, i, err)
	}
	r.rest = block[r.pos-first : min(int64(len(block)), r.end-first)]
	return nil
}

// blockCount returns the number of blocks of blockSize bytes that size bytes need.
func blockCount(size, blockSize int64) int64 { return (size + blockSize - 1) / blockSize }

// eachBlock reads content once, and passes each block to use, which may overwrite it. The blocks
// have spare bytes of capacity. eachBlock fails with ErrChanged, possibly after the last call, unless
// the content has its checksum.
func eachBlock(content objstore.Body, blockSize, spare int64, use func(block []byte, i int64) error) error {
	if content.Size <= 0 {
		return fmt.Errorf("%w: empty content cannot be encoded", objstore.ErrInvalid)
	}
	crc := crc64nvme.New()
	buf := make([]byte, min(blockSize, content.Size)+spare)
	for off := int64(0); off < content.Size; off += blockSize {
		block := buf[:min(blockSize, content.Size-off)]
		if err := readContent(content.R, block, off); err != nil {
			return err
		}
		_, _ = crc.Write(block)
		if err := use(block, off/blockSize); err != nil {
			return err
		}
	}
	if crc.Sum64() != content.CRC64NVME {
		return ErrChanged
	}
	return nil
}
