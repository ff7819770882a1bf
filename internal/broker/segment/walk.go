package segment

import (
	"errors"
	"fmt"
	"io"
)

// Walk reads a segment of size bytes with base offset start from r in a single pass, and verifies
// it as the package comment describes. If each is not nil, Walk calls it for every verified batch,
// in order; an error from each ends the walk and is returned unchanged. All other errors are
// wrapped. Walk uses 256 KiB of memory for any segment, allocates nothing per batch, and never
// reads beyond size.
//
// In Kafka, where compaction and deletions leave gaps, the first batch's base offset must be at
// least start; in Iggy it must equal start. Generic data is read up to size, and its End is start.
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
		if sum.Batches == 0 && s.startsAtBaseOffset && b.Base != start {
			return Summary{}, fmt.Errorf("batch at 0: %w: base offset %d, but the file name has %d", ErrOrder, b.Base, start)
		}
		sum.Batches++
		sum.End = b.Last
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

// Check verifies every complete batch in data, which must begin at a batch boundary, and returns
// the number of bytes that these batches cover. An incomplete final batch is not covered, and is
// not an error. On an error, covered is the position of the corrupt batch. If the offsets of two
// batches do not ascend, either batch may be corrupt, and covered is the position of the first.
// Generic data is accepted without verification.
//
// All offsets must be between first and last, inclusive, because a batch's checksum does not cover
// its base offset.
func Check(data []byte, f Format, first, last uint64) (covered int64, err error) {
	if f == Generic {
		return int64(len(data)), nil
	}
	s, err := newScanner(window{buf: data, hi: len(data)}, f, first)
	if err != nil {
		return 0, err
	}
	previous := int64(0) // position of the previous batch
	for s.remaining() > 0 {
		b, err := s.next()
		switch {
		case errors.Is(err, ErrTorn):
			return covered, nil
		case errors.Is(err, ErrOrder):
			return previous, err
		case err == nil && b.Last > last:
			err = fmt.Errorf("batch at %d: %w: last offset %d, the segment ends at %d", b.Position, ErrOrder, b.Last, last)
		}
		if err != nil {
			return covered, err
		}
		previous, covered = b.Position, b.Position+b.Size
	}
	return covered, nil
}

// Headers reads only the batch headers between the positions from, which must be a batch boundary,
// and size. It calls each for every batch, and stops at the first error. Headers verifies no
// checksums. Like Walk, it fails if the last batch does not end at size.
func Headers(r io.ReaderAt, from, size int64, f Format, each func(Batch) error) error {
	c, err := f.batchCodec()
	if err != nil {
		return err
	}
	buf := make([]byte, c.headerSize)
	for from < size {
		h := buf[:min(int64(c.headerSize), size-from)]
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

// A scanner verifies the batches of a segment in order.
type scanner struct {
	window
	*codec
	verify  verifier
	started bool
	last    uint64 // the last offset seen; before the first batch, the lowest allowed offset
}

func newScanner(w window, f Format, first uint64) (*scanner, error) {
	c, err := f.batchCodec()
	if err != nil {
		return nil, err
	}
	return &scanner{window: w, codec: c, verify: c.newVerifier(), last: first}, nil
}

// next verifies and consumes one batch. It returns ErrTorn if the batch is incomplete.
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
	s.last = b.Last
	s.started = true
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

// checkOrder rejects a batch whose offsets do not exceed those of the previous batch.
func (s *scanner) checkOrder(b Batch) error {
	if b.Base < s.last || (s.started && b.Base == s.last) {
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
