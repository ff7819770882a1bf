package segment

import "fmt"

// An indexCodec declares the entries of an index file.
type indexCodec struct {
	entrySize int // 0: there is no index
	// entry decodes one. A negative position makes it invalid.
	entry func(b []byte) (offset uint64, position int64)
	// entries returns how many entries there are in a file that has space behind them. nil: they fill it.
	entries func(index []byte) int
}

// Boundaries decodes an index file into the batch starts that it names, ascending, as positions in a segment of size
// bytes; 0 always comes first. The zeros behind a live Kafka index are ignored. Positions and offsets must ascend and
// positions must lie in the segment, otherwise ErrIndex. Whether a batch really starts there only Walk can tell.
// Generic segments have the boundary 0.
func Boundaries(index []byte, size int64, f Format) ([]int64, error) {
	if size <= 0 {
		return nil, fmt.Errorf("%w: of a segment of %d bytes", ErrIndex, size)
	}
	c := f.codec()
	switch {
	case c == nil:
		return nil, fmt.Errorf("%w: %s has no index", ErrFormat, f)
	case c.index.entrySize == 0:
		return []int64{0}, nil
	}
	return c.index.boundaries(index, size)
}

func (c indexCodec) boundaries(index []byte, size int64) ([]int64, error) {
	if len(index)%c.entrySize != 0 {
		return nil, fmt.Errorf("%w: %d bytes is not a multiple of %d", ErrIndex, len(index), c.entrySize)
	}
	n := len(index) / c.entrySize
	if c.entries != nil {
		n = c.entries(index)
	}
	out := make([]int64, 1, n+1)
	var lastOffset uint64
	for i := range n {
		offset, position := c.entry(index[i*c.entrySize:])
		last := out[len(out)-1]
		switch {
		case position < 0 || position >= size:
			return nil, fmt.Errorf("%w: entry %d: position %d of %d", ErrIndex, i, position, size)
		case i > 0 && (position <= last || offset <= lastOffset):
			return nil, fmt.Errorf("%w: entry %d: offset %d at %d after %d at %d", ErrIndex, i, offset, position, lastOffset, last)
		case position > 0:
			out = append(out, position)
		}
		lastOffset = offset
	}
	return out, nil
}
