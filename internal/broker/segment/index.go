package segment

import "fmt"

// An indexCodec describes the entries of an index file.
type indexCodec struct {
	entrySize int // 0 if the format has no index
	// entry decodes an entry. A negative position marks the entry as invalid.
	entry func(b []byte) (offset uint64, position int64)
	// entries returns the number of entries in a preallocated file. It is nil if entries always
	// fill the file.
	entries func(index []byte) int
}

// Boundaries decodes an index file and returns the positions of the indexed batches in a segment of
// size bytes, in ascending order and always starting with 0. The zero padding of an active Kafka
// index is ignored. Positions and offsets must ascend, and positions must be inside the segment;
// otherwise the error is ErrIndex. Only Walk can tell whether a batch really starts at a position.
// A generic segment has the single boundary 0.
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
