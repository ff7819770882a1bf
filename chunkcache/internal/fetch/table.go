package chunkcache

import (
	"fmt"
	"slices"
	"sort"
)

const (
	// plainStep is the spacing of the positions at which extents may begin in an object that has no
	// batch boundaries.
	plainStep = 4096
	// maxChunkSize is the limit for Options.ChunkSize.
	maxChunkSize = 64 << 20
	// minSpacing is the minimum distance between the batch boundaries that are kept from an index.
	// A fetch may therefore download up to this many unnecessary bytes at each end.
	minSpacing = 16 << 10
)

// BlockChecksums contains the block checksums of an object that has no checksums of its own.
type BlockChecksums struct {
	// Starts are the positions at which a verified range may begin. They ascend from 0, and are at
	// least 16 KiB apart.
	Starts []int64
	// Check verifies data, which begins at one of Starts. It returns the number of bytes verified,
	// which extend to the last of Starts that data reaches, or to the end of the object. Check is
	// called concurrently.
	Check func(at int64, data []byte) (covered int64, err error)
	// Cost is the memory that Starts and Check use, in bytes.
	Cost int64
}

// table contains the positions at which extents of an object may begin and end. It is derived from
// the object's index, and is immutable.
type table struct {
	hash      hash
	size      int64
	plain     bool           // there are no batches, so any multiple of plainStep is allowed
	starts    []int64        // known batch starts, ascending from 0
	chunks    []int64        // chunk starts, ascending from 0; batch starts or multiples of plainStep
	checksums BlockChecksums // the block checksums, if the object has them
}

// newTable derives a table from an index, which may be nil. It fails if the positions do not ascend
// within the object.
func newTable(h hash, index []int64, size, chunk int64) (*table, error) {
	t := &table{hash: h, size: size, plain: len(index) == 0}
	if t.plain || index[0] != 0 {
		index = append([]int64{0}, index...)
	}
	for i := 1; i < len(index); i++ {
		if index[i] <= index[i-1] || index[i] >= size {
			return nil, fmt.Errorf("index entry %d: position %d after %d in an object of %d bytes", i, index[i], index[i-1], size)
		}
	}
	t.starts = index
	t.chunks = t.grid(chunk)
	t.starts = t.thin(index)
	return t, nil
}

// grid returns the starts of the chunks. Chunk k starts at the allowed position nearest to k ×
// chunk, or at the lower position in case of a tie.
func (t *table) grid(chunk int64) []int64 {
	grid := []int64{0}
	for target := chunk; target < t.size; target += chunk {
		boundary, above := t.floor(target), t.ceil(target)
		if above-target < target-boundary {
			boundary = above
		}
		if boundary > grid[len(grid)-1] && boundary < t.size {
			grid = append(grid, boundary)
		}
	}
	return grid
}

// thin drops the batch starts that are less than minSpacing after the previous one. It keeps those
// at which a chunk starts.
func (t *table) thin(index []int64) []int64 {
	kept := make([]int64, 0, min(int64(len(index)), t.size/minSpacing+1)+int64(len(t.chunks)))
	kept = append(kept, 0)
	for i := 1; i < len(index); i++ {
		last := kept[len(kept)-1]
		_, isChunk := slices.BinarySearch(t.chunks, index[i])
		if isChunk || index[i]-last >= minSpacing {
			kept = append(kept, index[i])
		}
	}
	return slices.Clip(kept)
}

// span returns the batch starts (or the object's end) before and after off. open reports whether
// extents may also begin at multiples of plainStep between them.
func (t *table) span(off int64) (lo, hi int64, open bool) {
	i := sort.Search(len(t.starts), func(i int) bool { return t.starts[i] > off })
	lo, hi = t.starts[i-1], t.size
	if i < len(t.starts) {
		hi = t.starts[i]
	}
	return lo, hi, t.plain
}

// floor returns the last position at or before off at which an extent may begin, and ceil returns
// the first such position at or after off. off must be in [0, size].
func (t *table) floor(off int64) int64 {
	lo, _, open := t.span(off)
	if open {
		return lo + (off-lo)/plainStep*plainStep
	}
	return lo
}

func (t *table) ceil(off int64) int64 {
	if off >= t.size {
		return t.size
	}
	lo, hi, open := t.span(off)
	switch {
	case off == lo:
		return off
	case open:
		return min(hi, lo+(off-lo+plainStep-1)/plainStep*plainStep)
	}
	return hi
}

// isBatchStart reports whether off is a known batch start or the end of the object.
func (t *table) isBatchStart(off int64) bool {
	_, ok := slices.BinarySearch(t.starts, off)
	return ok || off == t.size
}

// canBorder reports whether an extent that was created with another table may have a border at off,
// next to extents of this table.
func (t *table) canBorder(off int64) bool {
	if t.isBatchStart(off) {
		return true
	}
	if off > t.size {
		return false
	}
	_, _, open := t.span(off)
	return open
}

// chunk returns the range of chunk k. chunkAt returns the number of the chunk that contains off.
func (t *table) chunk(k int) (lo, hi int64) {
	if k+1 < len(t.chunks) {
		return t.chunks[k], t.chunks[k+1]
	}
	return t.chunks[k], t.size
}

func (t *table) chunkAt(off int64) int {
	return sort.Search(len(t.chunks), func(i int) bool { return t.chunks[i] > off }) - 1
}

// cost returns the memory that t uses, in bytes.
func (t *table) cost() int64 { return int64(128+8*(cap(t.starts)+cap(t.chunks))) + t.checksums.Cost }
