package chunkcache

import (
	"context"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
)

// Lookup is like ReadAt, for a read of a batch header on a thread that the broker cannot spare for
// long. It fetches the batches that contain the range ahead of all other data and outside
// Options.Bandwidth, and waits only for them. The data that a broker sends after the header is
// fetched in the background.
//
// send is the number of bytes from off that must have arrived for that send not to wait, or 0 if the
// cache is already fetching ahead of the reader. The caller can wait for them with [Cache.Prefetch].
func (c *Cache) Lookup(ctx context.Context, o Object, p []byte, off int64) (send int64, err error) {
	o.forLookup = true
	end, err := c.read(ctx, o, p, off, nil)
	end = min(end, o.Size)
	if end <= off+int64(len(p)) {
		return 0, err
	}
	return end - off, err
}

// LastMissing returns the offset of the object's last byte that has not arrived from the store, or -1 if all
// have. Files of an earlier run count as missing until the object has been read.
func (c *Cache) LastMissing(o Object) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()

	last := o.Size - 1
	obj := c.byKey[o.Key]
	for obj != nil && last >= 0 {
		e := obj.find(last)
		if e == nil || !e.hasArrived() {
			break
		}
		last = e.Start - 1
	}
	return last
}

// hasArrived reports whether all of e can be read without waiting for the store. The caller holds c.mu.
func (e *extent) hasArrived() bool {
	if e.load == nil {
		return true
	}
	over, err := e.load.poll(e.End)
	return over && err == nil
}

// expedite makes e, whose fetch has not started, a lookup. If e is too large for that, expedite cancels
// it and returns false. The caller holds c.mu.
func (c *Cache) expedite(e *extent) bool {
	if e.load.Class != fetch.Lookup && e.Length() > 2*scan.SmallFetch {
		c.cancelQueued(e)
		return false
	}
	c.promote(e, fetch.Lookup)
	return true
}
