package digest

import (
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// Contents is what the headers of a segment's batches say about it.
type Contents struct {
	segment.Summary
	Sparse bool // the log cleaner has changed a batch, or offsets are missing
}

func newContents(start uint64) Contents {
	return Contents{Summary: segment.Summary{Start: start, End: start}}
}

// add records the next batch.
func (c *Contents) add(b segment.Batch) {
	expected := c.End + 1
	if c.Batches == 0 {
		expected = c.Start
	}
	c.Sparse = c.Sparse || b.Cleaned || b.Base != expected

	c.Batches++
	c.End = b.Last
	c.Size = b.Position + b.Size
	c.MaxTimestamp = max(c.MaxTimestamp, b.MaxTimestamp)
	if c.FirstTimestamp == 0 {
		c.FirstTimestamp = b.FirstTimestamp
	}
}

// A headerWalk follows the batch headers of a segment whose bytes arrive in chunks.
type headerWalk struct {
	format   segment.Format
	size     int64  // of the chunks so far
	partial  []byte // their bytes from the next header on, which are fewer than a header has
	contents Contents
}

// next returns the position of the next header.
func (w headerWalk) next() int64 { return w.contents.Size }

// A headerError reports that no batch starts at a position.
type headerError struct {
	position int64
	cause    error
}

func (e *headerError) Error() string { return fmt.Sprint(e.cause) }

// after returns the state of the walk after the next chunk. No batch may end beyond limit.
func (w headerWalk) after(chunk []byte, limit int64) (headerWalk, error) {
	known := joined{w.size - int64(len(w.partial)), w.partial, chunk}
	err := segment.Headers(known, w.next(), limit, w.format, func(b segment.Batch) error {
		w.contents.add(b)
		return nil
	})
	if err != nil && !errors.Is(err, segment.ErrTorn) {
		return w, &headerError{w.next(), err}
	}

	w.size += int64(len(chunk))
	w.partial = make([]byte, max(w.size-w.next(), 0))
	_, _ = known.ReadAt(w.partial, w.next()) // it has these bytes
	return w, nil
}

// joined reads two adjacent parts of a file, of which the first is at the position start.
type joined struct {
	start      int64
	head, tail []byte
}

func (j joined) ReadAt(p []byte, off int64) (n int, err error) {
	skip := off - j.start
	for _, part := range [][]byte{j.head, j.tail} {
		from := min(skip, int64(len(part)))
		n += copy(p[n:], part[from:])
		skip -= from
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}
