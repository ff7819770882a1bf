package segment

import (
	"errors"
	"fmt"
	"io"
)

// windowSize is the number of segment bytes that Walk keeps in memory.
const windowSize = 256 << 10

// A window buffers a part of a segment and slides over the segment from start to end. Returned
// slices are valid until the next call.
type window struct {
	r      io.Reader // nil if buf contains the whole segment
	buf    []byte
	lo, hi int   // buf[lo:hi] is read and not yet consumed
	unread int64 // bytes of the segment still in r
	pos    int64 // position of buf[lo] in the segment
}

func newWindow(r io.Reader, size int64) window {
	return window{r: r, buf: make([]byte, min(size, windowSize)), unread: size}
}

// remaining returns the number of unconsumed bytes in the segment.
func (w *window) remaining() int64 { return int64(w.hi-w.lo) + w.unread }

// peek returns the next n bytes without consuming them; n must be at most windowSize.
func (w *window) peek(n int) ([]byte, error) {
	if w.hi-w.lo < n {
		if err := w.fill(n); err != nil {
			return nil, err
		}
	}
	return w.buf[w.lo : w.lo+n], nil
}

// read consumes and returns between 1 and limit bytes. limit must be positive and at most
// w.remaining().
func (w *window) read(limit int64) ([]byte, error) {
	if w.hi == w.lo {
		if err := w.fill(1); err != nil {
			return nil, err
		}
	}
	n := int(min(limit, int64(w.hi-w.lo)))
	b := w.buf[w.lo : w.lo+n]
	w.skip(n)
	return b, nil
}

// skip consumes n bytes that peek has returned.
func (w *window) skip(n int) {
	w.lo += n
	w.pos += int64(n)
}

// fill reads until n bytes are buffered, and reads ahead as far as the buffer allows.
func (w *window) fill(n int) error {
	if int64(n) > w.remaining() {
		return ErrTorn
	}
	w.hi = copy(w.buf, w.buf[w.lo:w.hi])
	w.lo = 0
	free := min(int64(len(w.buf)-w.hi), w.unread)
	got, err := io.ReadAtLeast(w.r, w.buf[w.hi:w.hi+int(free)], n-w.hi)
	w.hi += got
	w.unread -= int64(got)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: %d bytes are missing", ErrTorn, w.unread)
	}
	return fmt.Errorf("read: %w", err)
}
