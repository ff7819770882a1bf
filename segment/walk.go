package segment

import (
	"errors"
	"fmt"
	"io"
)

// Walk reads a segment of size bytes and the stem start from r, in one pass and to its last byte, and proves it whole;
// see the package comment. each is called for every batch, in order, after it was verified, and may be nil; its error
// ends the walk and is returned as it is. All other errors are wrapped. Walk takes 256 KiB of memory for any segment and allocates nothing per batch. It reads no byte beyond size.
//
// The first batch's base offset is at least start under Kafka, where compaction and deletions leave gaps, and start
// itself under Iggy. Generic data is read to size, and its End is start.
func Walk(r io.Reader, size int64, start uint64, f Format, each func(Batch) error) (Summary, error) {
	sum := Summary{Start: start, End: start, Size: size}
	if size <= 0 {
		return Summary{}, fmt.Errorf("%w: %d bytes", ErrEmpty, size)
	}
	if f == Generic {
		if err := readAll(r, size); err != nil {
			return Summary{}, err
		}
		return sum, nil
	}
	s, err := newScanner(newWindow(r, size), f, start)
	if err != nil {
		return Summary{}, err
	}
	for s.remaining() > 0 {
		b, err := s.next()
		if err != nil {
			return Summary{}, err
		}
		if sum.Batches == 0 && s.startsAtStem && b.Base != start {
			return Summary{}, fmt.Errorf("batch at 0: %w: base offset %d, but the file name has %d", ErrOrder, b.Base, start)
		}
		sum.Batches++
		sum.End = b.Last
		sum.Old = sum.Old || b.Old
		sum.MaxTimestamp = max(sum.MaxTimestamp, b.MaxTimestamp)
		if sum.FirstTimestamp == 0 {
			sum.FirstTimestamp = b.FirstTimestamp
		}
		if each != nil {
			if err := each(b); err != nil {
				return Summary{}, err
			}
		}
	}
	return sum, nil
}

// Check verifies every whole batch in data, which starts where a batch starts, and returns how many bytes they cover.
// A last batch of which data has only a part is not covered, and is no error. On an error, covered is where the bad batch
// starts. If the offsets of two batches do not ascend, either may be bad, and it is where the first one starts. Generic data
// is covered as it is.
//
// Offsets must lie between first and last, both inclusive: a batch's checksum does not cover its base offset.
func Check(data []byte, f Format, first, last uint64) (covered int64, err error) {
	if f == Generic {
		return int64(len(data)), nil
	}
	s, err := newScanner(window{buf: data, hi: len(data)}, f, first)
	if err != nil {
		return 0, err
	}
	before := int64(0) // where the previous batch starts
	for s.remaining() > 0 {
		b, err := s.next()
		switch {
		case errors.Is(err, ErrTorn):
			return covered, nil
		case errors.Is(err, ErrOrder):
			return before, err
		case err == nil && b.Last > last:
			err = fmt.Errorf("batch at %d: %w: last offset %d, the segment ends at %d", b.Position, ErrOrder, b.Last, last)
		}
		if err != nil {
			return covered, err
		}
		before, covered = b.Position, b.Position+b.Size
	}
	return covered, nil
}

// Headers reads only the headers of the batches between the positions from, where a batch starts, and size. It calls each
// for every one, until that fails. It verifies no checksum. It fails as Walk does if the last batch does not end at size.
func Headers(r io.ReaderAt, from, size int64, f Format, each func(Batch) error) error {
	c, err := f.batchCodec()
	if err != nil {
		return err
	}
	room := make([]byte, c.headerSize)
	for from < size {
		h := room[:min(int64(c.headerSize), size-from)]
		if got, err := r.ReadAt(h, from); got < len(h) {
			if errors.Is(err, io.EOF) {
				err = ErrTorn
			}
			return fmt.Errorf("batch at %d: read: %w", from, err)
		}
		b, err := c.parse(h)
		if err == nil && b.Size > size-from {
			err = ErrTorn
		}
		if err != nil {
			return fmt.Errorf("batch at %d: %w", from, err)
		}
		b.Position = from
		if err := each(b); err != nil {
			return err
		}
		from += b.Size
	}
	return nil
}

// A scanner verifies the batches of a segment one after the other.
type scanner struct {
	window
	*codec
	verify verifier
	begun  bool
	last   uint64 // the offset of the last record so far; before the first batch the lowest offset that is allowed
}

func newScanner(w window, f Format, first uint64) (*scanner, error) {
	c, err := f.batchCodec()
	if err != nil {
		return nil, err
	}
	return &scanner{window: w, codec: c, verify: c.newVerifier(), last: first}, nil
}

// next verifies and consumes one batch. ErrTorn: it is not whole.
func (s *scanner) next() (Batch, error) {
	pos := s.pos
	b, err := s.header()
	if err == nil {
		b.Position = pos
		err = s.checkOrder(b)
	}
	if err == nil {
		err = s.verify(&s.window, b)
	}
	if err != nil {
		return Batch{}, fmt.Errorf("batch at %d: %w", pos, err)
	}
	s.last, s.begun = b.Last, true
	return b, nil
}

// header decodes the next batch's header without consuming it.
func (s *scanner) header() (Batch, error) {
	h, err := s.peek(int(min(int64(s.headerSize), s.remaining())))
	if err != nil {
		return Batch{}, err
	}
	b, err := s.parse(h)
	if err == nil && b.Size > s.remaining() {
		err = fmt.Errorf("%w: a batch of %d bytes in %d", ErrTorn, b.Size, s.remaining())
	}
	return b, err
}

// checkOrder refuses a batch whose offsets are not above those before it.
func (s *scanner) checkOrder(b Batch) error {
	if b.Base < s.last || (s.begun && b.Base == s.last) {
		return fmt.Errorf("%w: base offset %d after %d", ErrOrder, b.Base, s.last)
	}
	return nil
}

// readAll reads size bytes.
func readAll(r io.Reader, size int64) error {
	for w := newWindow(r, size); w.remaining() > 0; {
		if _, err := w.read(w.remaining()); err != nil {
			return fmt.Errorf("at %d: %w", w.pos, err)
		}
	}
	return nil
}
