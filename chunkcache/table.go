package chunkcache

import (
	"encoding/binary"
	"errors"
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

// check verifies data, which begins at position at. Data without checksums is accepted.
func (t *table) check(o Object, at int64, data []byte) (covered int64, err error) {
	if t.checksums.Check != nil {
		return t.checksums.Check(at, data)
	}
	if o.Check != nil {
		return o.Check(data)
	}
	return int64(len(data)), nil
}

// indexCall is one call of Object.Index, shared by all callers that need its result.
type indexCall struct {
	done  chan struct{}
	table *table // set before done is closed, like err; nil after an error or Close
	err   error  // reads of the object fail with this error
	// ahead lists the ranges to read ahead once the table is known. It is guarded by Cache.mu.
	ahead []aheadRange
}

// cachedTable returns the object's table if it is in memory. The caller holds c.mu.
func (c *Cache) cachedTable(obj *object, size int64) *table {
	if obj.table != nil {
		return obj.table
	}
	if v, ok := c.memory.Get(tableKey(obj.hash)); ok {
		if t, ok := v.(*table); ok && t.hash == obj.hash && t.size == size {
			return t
		}
	}
	return nil
}

func tableKey(h hash) uint64 { return binary.LittleEndian.Uint64(h[:8]) }

// loadTable loads the index of obj in the background. Concurrent callers share one call. The caller
// holds c.mu.
func (c *Cache) loadTable(obj *object, o Object) *indexCall {
	if obj.index != nil {
		return obj.index
	}
	call := &indexCall{done: make(chan struct{})}
	obj.index = call
	c.wg.Go(func() {
		t, err := c.buildTable(obj.hash, o)
		if t != nil {
			c.memory.Set(tableKey(t.hash), t, t.cost())
			c.memory.Wait() // the set is asynchronous, and the next read needs the table
		}
		c.mu.Lock()
		call.table = t
		call.err = err
		obj.index = nil
		for _, r := range call.ahead {
			if t != nil && !c.closed {
				c.readAhead(obj, o, t, r)
			}
		}
		c.forgetIfUnused(obj)
		c.mu.Unlock()
		close(call.done)
	})
	return call
}

// buildTable returns the table of o. It returns nil and no error if the cache is being closed.
func (c *Cache) buildTable(h hash, o Object) (*table, error) {
	if o.Proof != nil {
		return c.checksumTable(h, o)
	}
	var index []int64
	var err error
	if o.Index != nil {
		index, err = o.Index(c.ctx)
	}
	if c.ctx.Err() != nil {
		return nil, nil
	}
	if len(index) == 0 && o.Check != nil {
		index = []int64{0} // verification can begin nowhere else
	}
	var t *table
	if err == nil {
		t, err = newTable(h, index, o.Size, c.opts.ChunkSize)
	}
	switch {
	case err == nil:
		return t, nil
	case o.Check != nil:
		return nil, fmt.Errorf("load the index of %s: %w", o.Key, err)
	}
	c.log.Warn("no usable index; splitting the object at fixed offsets instead of batch boundaries", "key", o.Key, "err", err)
	return newTable(h, nil, o.Size, c.opts.ChunkSize)
}

// checksumTable returns the table of an object with block checksums. It returns nil and no error if
// the cache is being closed.
func (c *Cache) checksumTable(h hash, o Object) (*table, error) {
	checksums, err := o.Proof(c.ctx)
	if c.ctx.Err() != nil {
		return nil, nil
	}
	if err == nil && (len(checksums.Starts) == 0 || checksums.Check == nil) {
		err = errors.New("none were found")
	}
	var t *table
	if err == nil {
		t, err = newTable(h, checksums.Starts, o.Size, c.opts.ChunkSize)
	}
	if err != nil {
		return nil, fmt.Errorf("load the block checksums of %s: %w", o.Key, err)
	}
	t.checksums = checksums
	return t, nil
}
