package chunkcache

import "context"

// Borrow is like [Cache.TryReadAt], but returns the n bytes at off in the buffer of their download. It
// returns nil unless one such buffer has all of them. Otherwise the caller must not change the bytes,
// and must call release soon, because Close waits for it.
//
// The buffer is locked in memory if the process may lock any amount.
func (c *Cache) Borrow(o Object, off int64, n int) (data []byte, release func()) {
	c.mu.Lock()
	e := c.readyExtent(o, off, int64(n))
	if e == nil || e.load == nil || n <= 0 || int64(n) > e.End-off {
		c.mu.Unlock()
		return nil, nil
	}
	c.readers.Add(1)
	g := c.pinExtent(o, e, off, int64(n), false)
	c.advance(g, o, off, int64(n))
	c.mu.Unlock()

	c.countBytes(o.Key, off, int64(n), false)
	_ = c.readDone(false, nil)
	return c.lend(g, off, n)
}

// ReadOrBorrow is like [Cache.ReadAt]. If the buffer of one download has all the bytes, it returns them
// as [Cache.Borrow] does, and leaves p unchanged. Otherwise data is nil.
func (c *Cache) ReadOrBorrow(ctx context.Context, o Object, p []byte, off int64) (data []byte, release func(), err error) {
	_, err = c.read(ctx, o, p, off, func(g pinned) {
		c.readers.Add(1)
		data, release = c.lend(g, off, len(p))
	})
	return data, release, err
}

// lend returns bytes that have arrived. release unpins g, and ends a read that the caller has counted
// in c.readers.
func (c *Cache) lend(g pinned, off int64, n int) (data []byte, release func()) {
	return g.load.buf[off-g.extent.Start:][:n:n], func() {
		c.unpin(&g)
		c.endRead()
	}
}
