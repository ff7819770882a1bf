package chunkcache

// memoryBudget bounds the memory of all loads. A load is charged from the start of its GET until its
// buffer is freed, so the budget covers downloads, lingering data and writes alike. It is guarded by
// Cache.mu.
type memoryBudget struct {
	limit int64 // Options.Buffers, or less while memory is short
	used  int64
	sends int64 // the part of used in loads of class sending
}

// forClass returns up to which total a load of class k may start. Each step leaves an eighth to the
// more urgent classes.
func (b *memoryBudget) forClass(k class) int64 {
	switch {
	case k.isBulk():
		return b.forBulk()
	case k > waiting:
		return b.limit * 7 / 8
	}
	return b.limit
}

// forBulk returns the bytes that read-ahead may use. Data that waits for its reader or for a slow disk
// has the same limit.
func (b *memoryBudget) forBulk() int64 { return b.limit * 3 / 4 }

// forSends returns the bytes for the data of predicted sends. No send follows the lookup of a time, so
// that data must leave memory to the scans.
func (b *memoryBudget) forSends() int64 { return b.forBulk() / 3 }

// forYielding returns the bytes that readers with a low priority may be downloading, so that the
// broker's read-ahead finds memory too.
func (b *memoryBudget) forYielding() int64 { return b.limit / 4 }

// forBusyDisk returns the bytes that may wait for a saturated disk.
func (b *memoryBudget) forBusyDisk() int64 { return b.limit / 8 }

// forUnwritten returns the bytes that are kept of the extents that the disk could not take.
func (b *memoryBudget) forUnwritten() int64 { return b.limit / 16 }

// fitsInMemory reports whether l may start. A lookup of the usual size always may. So that an extent
// larger than the budget can be read at all, one load for a reader may always run, and a background load
// may start if it is the only load. The caller holds c.mu.
func (c *Cache) fitsInMemory(l *load) bool {
	switch {
	case c.memoryBudget.used+l.length() <= c.memoryBudget.forClass(l.class):
		return true
	case l.class == lookup && l.length() <= requestMemory:
		return true
	case l.class.isBackground():
		return c.memoryBudget.used == c.inMemoryBytes
	}
	return c.busy == c.busyBackground
}

// unref drops one reference to l's buffer, and reports whether that has freed the buffer. The caller
// holds c.mu.
func (c *Cache) unref(l *load) (freed bool) {
	l.refs--
	if l.refs > 0 {
		return false
	}
	c.memoryBudget.used -= l.charged
	if l.class == sending {
		c.memoryBudget.sends -= l.charged
	}
	if l.buf != nil {
		c.buffers.put(l.memory)
		l.memory, l.buf = nil, nil
	}
	return true
}

// refreshMemory applies Options.BufferLimiter.
func (c *Cache) refreshMemory() {
	limit := c.opts.Buffers
	if c.opts.BufferLimiter != nil {
		share := c.opts.BufferLimiter.BufferLimit(c.buffers.mapped())
		limit = min(limit, max(share, 2*c.opts.ChunkSize))
	}
	c.buffers.setLimit(limit)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.memoryBudget.limit = limit
	c.dispatch()
}
