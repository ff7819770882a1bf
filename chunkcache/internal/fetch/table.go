package fetch

import (
	"fmt"
	"slices"
	"sort"
)

const (
	// PlainStep is the spacing of the positions at which extents may begin in an object that has no
	// batch boundaries.
	PlainStep = 4096
	// MaxChunkSize is the limit for Options.ChunkSize.
	MaxChunkSize = 64 << 20
	// minSpacing is the minimum distance between the batch boundaries that are kept from an index.
	// A fetch may therefore download up to this many unnecessary bytes at each end.
	minSpacing = 16 << 10
)

// Table contains the positions at which extents of an object may begin and end. It is derived from
// the object's index, and is immutable.
type Table struct {
	Size   int64
	plain  bool    // there are no batches, so any multiple of PlainStep is allowed
	starts []int64 // known batch starts, ascending from 0
	Chunks []int64 // chunk starts, ascending from 0; batch starts or multiples of PlainStep
}

// NewTable derives a table from an index, which may be nil. It fails if the positions do not ascend
// within the object.
func NewTable(index []int64, size, chunk int64) (*Table, error) {
	t := &Table{Size: size, plain: len(index) == 0}
	if t.plain || index[0] != 0 {
		index = append([]int64{0}, index...)
	}
	for i := 1; i < len(index); i++ {
		if index[i] <= index[i-1] || index[i] >= size {
			return nil, fmt.Errorf("index entry %d: position %d after %d in an object of %d bytes", i, index[i], index[i-1], size)
		}
	}
	t.starts = index
	t.Chunks = t.grid(chunk)
	t.starts = t.thin(index)
	return t, nil
}

// grid returns the starts of the chunks. Chunk k starts at the allowed position nearest to k ×
// chunk, or at the lower position in case of a tie.
func (t *Table) grid(chunk int64) []int64 {
	grid := []int64{0}
	for target := chunk; target < t.Size; target += chunk {
		boundary, above := t.Floor(target), t.Ceil(target)
		if above-target < target-boundary {
			boundary = above
		}
		if boundary > grid[len(grid)-1] && boundary < t.Size {
			grid = append(grid, boundary)
		}
	}
	return grid
}

// thin drops the batch starts that are less than minSpacing after the previous one. It keeps those
// at which a chunk starts.
func (t *Table) thin(index []int64) []int64 {
	kept := make([]int64, 0, min(int64(len(index)), t.Size/minSpacing+1)+int64(len(t.Chunks)))
	kept = append(kept, 0)
	for i := 1; i < len(index); i++ {
		last := kept[len(kept)-1]
		_, isChunk := slices.BinarySearch(t.Chunks, index[i])
		if isChunk || index[i]-last >= minSpacing {
			kept = append(kept, index[i])
		}
	}
	return slices.Clip(kept)
}

// Batch returns the batch starts (or the object's end) before and after off. open reports whether
// extents may also begin at multiples of PlainStep between them.
func (t *Table) Batch(off int64) (lo, hi int64, open bool) {
	i := sort.Search(len(t.starts), func(i int) bool { return t.starts[i] > off })
	lo, hi = t.starts[i-1], t.Size
	if i < len(t.starts) {
		hi = t.starts[i]
	}
	return lo, hi, t.plain
}

// Floor returns the last position at or before off at which an extent may begin.
// off must be in [0, size].
func (t *Table) Floor(off int64) int64 {
	lo, _, open := t.Batch(off)
	if open {
		return lo + (off-lo)/PlainStep*PlainStep
	}
	return lo
}

// Ceil is like Floor, but returns the first such position at or after off.
func (t *Table) Ceil(off int64) int64 {
	if off >= t.Size {
		return t.Size
	}
	lo, hi, open := t.Batch(off)
	switch {
	case off == lo:
		return off
	case open:
		return min(hi, lo+(off-lo+PlainStep-1)/PlainStep*PlainStep)
	}
	return hi
}

// isBatchStart reports whether off is a known batch start or the end of the object.
func (t *Table) isBatchStart(off int64) bool {
	_, ok := slices.BinarySearch(t.starts, off)
	return ok || off == t.Size
}

// CanBorder reports whether an extent that was created with another table may have a border at off,
// next to extents of this table.
func (t *Table) CanBorder(off int64) bool {
	if t.isBatchStart(off) {
		return true
	}
	if off > t.Size {
		return false
	}
	_, _, open := t.Batch(off)
	return open
}

// Chunk returns the range of chunk k.
func (t *Table) Chunk(k int) (lo, hi int64) {
	if k+1 < len(t.Chunks) {
		return t.Chunks[k], t.Chunks[k+1]
	}
	return t.Chunks[k], t.Size
}

// ChunkAt returns the number of the chunk that contains off.
func (t *Table) ChunkAt(off int64) int {
	return sort.Search(len(t.Chunks), func(i int) bool { return t.Chunks[i] > off }) - 1
}

// Cost returns the memory that t uses, in bytes.
func (t *Table) Cost() int64 { return int64(128 + 8*(cap(t.starts)+cap(t.Chunks))) }
