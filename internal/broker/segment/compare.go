package segment

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
)

// ErrOtherBatch reports a valid batch that another version of the segment lacks.
var ErrOtherBatch = errors.New("the other version of the segment lacks this batch")

// CheckContained fails with ErrOtherBatch unless original has every valid batch of a damaged file, at
// the same position. A batch is valid if it matches its checksums, wherever it is in the file, and only
// the bytes that they cover are compared. CheckContained does not read original beyond the last valid
// batch, apart from a buffer, and not at all if there is none.
func CheckContained(file io.ReaderAt, size int64, f Format, original io.Reader) error {
	s, err := newScanner(newWindow(io.NewSectionReader(file, 0, size), size), f, 0)
	if err != nil {
		return err
	}
	other := follower{r: bufio.NewReader(original), buf: make([]byte, len(s.buf))}

	for {
		b, err := s.findValid(file)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = s.compare(b, &other)
		}
		if err != nil {
			return fmt.Errorf("batch at %d: %w", b.Position, err)
		}
	}
}

// findValid advances to the next valid batch without consuming it. It returns io.EOF if there is none.
func (s *scanner) findValid(file io.ReaderAt) (Batch, error) {
	for from := s.pos; s.remaining() > 0; s.skip(1) {
		h, err := s.peek(int(min(int64(s.headerSize), s.remaining())))
		if err != nil {
			return Batch{Position: s.pos}, err
		}
		if s.pos > from && !s.mayBegin(h) {
			continue
		}

		b, err := s.header()
		b.Position = s.pos
		if err == nil {
			err = s.verifyInPlace(b, file)
		}
		if !isInvalid(err) {
			return b, err
		}
	}
	return Batch{}, io.EOF
}

// isInvalid reports whether an error is about the bytes of a batch, and not about reading them.
func isInvalid(err error) bool {
	return errors.Is(err, ErrTorn) || errors.Is(err, ErrChecksum) || errors.Is(err, ErrNotBatch) || errors.Is(err, ErrOrder)
}

// verifyInPlace verifies the batch at the window's position without consuming it.
func (s *scanner) verifyInPlace(b Batch, file io.ReaderAt) error {
	if b.Size > int64(len(s.buf)) {
		return s.verify(new(newWindow(io.NewSectionReader(file, b.Position, b.Size), b.Size)), b)
	}

	data, err := s.peek(int(b.Size))
	if err != nil {
		return err
	}
	return s.verify(&window{buf: data, hi: len(data)}, b)
}

// compare consumes the batch at the window's position, and fails unless other has it too.
func (s *scanner) compare(b Batch, other *follower) error {
	if _, err := s.peek(s.unchecked); err != nil {
		return err
	}
	s.skip(s.unchecked)

	for end := b.Position + b.Size; s.pos < end; {
		at := s.pos
		ours, err := s.read(end - at)
		if err != nil {
			return err
		}
		if err := other.expect(at, ours); err != nil {
			return err
		}
	}
	return nil
}

// A follower reads a stream at ascending positions.
type follower struct {
	r   io.Reader
	pos int64
	buf []byte
}

// expect fails with ErrOtherBatch unless the stream has want at a position.
func (f *follower) expect(at int64, want []byte) error {
	got := f.buf[:len(want)]
	_, err := io.CopyN(io.Discard, f.r, at-f.pos)
	if err == nil {
		_, err = io.ReadFull(f.r, got)
	}
	f.pos = at + int64(len(want))

	ended := err == io.EOF || err == io.ErrUnexpectedEOF
	if ended || (err == nil && !bytes.Equal(got, want)) {
		return ErrOtherBatch
	}
	return err
}
