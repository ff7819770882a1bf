package chunkcache

// Borrow is like [Cache.TryReadAt], but returns the n bytes at off in the buffer of their download. It
// returns nil unless one such buffer has all of them. Otherwise the caller must not change the bytes,
// and must call release soon, because Close waits for it.
func (c *Cache) Borrow(o Object, off int64, n int) (data []byte, release func()) {
	c.mu.Lock()
	e := c.readyExtent(o, off, int64(n))
	if e == nil || e.load == nil || n <= 0 || int64(n) > e.end-off {
		c.mu.Unlock()
		return nil, nil
	}
	c.readers.Add(1)
	g := c.pinExtent(o, e, off, int64(n), false)
	c.advance(g, o, off, int64(n))
	c.mu.Unlock()
	c.countBytes(o.Key, off, int64(n), false)
	_ = c.readDone(false, nil)
	return g.load.buf[off-e.start:][:n:n], func() {
		c.unpin(&g)
		c.endRead()
	}
}
