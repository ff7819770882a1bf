package chunkcache

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
)

// maxOpen is the number of chunk files that are kept open. Reads in progress may exceed it.
const maxOpen = 512

// fileChecksums are the block checksums of a chunk file. They stay in memory while the file is
// closed.
type fileChecksums struct {
	nonce uint64
	sums  []uint64
}

// openFile returns the open file of e, which the caller has pinned.
func (c *Cache) openFile(e *extent) (*chunkfile.File, error) {
	var known []uint64
	if v, ok := c.memory.Get(e.nonce); ok {
		if s, ok := v.(*fileChecksums); ok && s.nonce == e.nonce && int64(len(s.sums)) == chunkfile.Blocks(e.Start, e.Length()) {
			known = s.sums
		}
	}
	f, err := c.disk.Open(e.fileID(), known)
	if errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) {
		c.closeIdle()
		f, err = c.disk.Open(e.fileID(), known)
	}
	if err != nil {
		return nil, fmt.Errorf("open chunk: %w", err)
	}
	if known == nil {
		c.memory.Set(e.nonce, &fileChecksums{e.nonce, f.Sums}, int64(64+8*len(f.Sums)))
	}
	c.mu.Lock()
	surplus := f
	if e.file == nil {
		surplus = c.open.adopt(e, f)
	}
	f = e.file
	c.mu.Unlock()
	surplus.Close()
	return f, nil
}

// closeIdle closes every open file that no reader uses.
func (c *Cache) closeIdle() {
	var idle []*chunkfile.File
	c.mu.Lock()
	for i := len(c.open.list) - 1; i >= 0; i-- { // detach moves the last entry into the gap
		idle = append(idle, c.open.detach(c.open.list[i]))
	}
	c.mu.Unlock()
	for _, f := range idle {
		f.Close()
	}
}

// openFiles has the extents with an open file. Its methods need Cache.mu.
type openFiles struct {
	list []*extent
	hand int // see evict
}

// adopt makes f the open file of e. If too many files are open as a result, it returns another
// file, which the caller must close.
func (o *openFiles) adopt(e *extent, f *chunkfile.File) *chunkfile.File {
	e.file = f
	e.referenced = true
	if e.state == removed {
		return nil // its last reader closes it
	}
	surplus := o.evict()
	o.list = append(o.list, e)
	e.slot = len(o.list)
	return surplus
}

// evict returns a file to close if maxOpen files are open, and otherwise nil. It uses the clock
// algorithm, and picks an extent that has not been read since the hand last passed it.
func (o *openFiles) evict() *chunkfile.File {
	if len(o.list) < maxOpen {
		return nil
	}
	for range 2 * len(o.list) {
		o.hand = (o.hand + 1) % len(o.list)
		e := o.list[o.hand]
		if e.Pins == 0 && !e.referenced {
			return o.detach(e)
		}
		e.referenced = false
	}
	return nil
}

// detach removes the open file from e and returns it, or returns nil if a reader is using it.
func (o *openFiles) detach(e *extent) *chunkfile.File {
	if e.Pins > 0 || e.file == nil {
		return nil
	}
	f := e.file
	e.file = nil
	if e.slot > 0 {
		last := o.list[len(o.list)-1]
		o.list[e.slot-1] = last
		last.slot = e.slot
		o.list = o.list[:len(o.list)-1]
		e.slot = 0
	}
	return f
}

// closeAll closes all files. No reader may use them.
func (o *openFiles) closeAll() {
	for _, e := range o.list {
		e.file.Close()
		e.file = nil
		e.slot = 0
	}
	o.list = nil
}
