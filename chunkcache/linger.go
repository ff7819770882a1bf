package chunkcache

import "time"

const (
	// lingerTime is how long an extent that was read ahead waits in memory for its reader. With the default read-ahead that is enough from 130 MiB/s
	// on. For slower readers the copies that this saves do not matter.
	lingerTime = 250 * time.Millisecond
	// leastLingering is the size in bytes of the smallest extent that waits: small writes past the page cache are slow.
	leastLingering = 2 << 20
	// directWrites is how many files are written past the page cache at once. If there are more, the disk does not keep up, and the page cache
	// takes them.
	directWrites = 2
)

// keepAfterReader is keep, but an extent that was fetched ahead of a reader first waits until that has come to its end. The reader then gets it from
// memory, and the file need not be in the page cache: the kernel has the bytes already, as those of the reader's own file.
//
// Lingering cuts the daemon's CPU time for a cold sequential scan from 3.3 to 2.2 s per GiB, at
// 30 ms of store latency. See docs/benchmarks.md.
func (c *Cache) keepAfterReader(e *extent, l *load) {
	if !c.beginLinger(e, l) {
		c.keep(e, l)
		return
	}
	select {
	case <-l.consumed:
		select {
		case c.writingDirect <- struct{}{}:
			l.direct = true
			defer func() { <-c.writingDirect }()
		default:
		}
	case <-time.After(c.lingerTime):
	case <-c.ctx.Done():
	}
	c.keep(e, l)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lingering -= e.length()
}

// beginLinger reports whether e is to wait for its reader, and counts its memory then. Nothing waits while memory is scarce, as it is where
// Options.Buffers was lowered.
func (c *Cache) beginLinger(e *extent, l *load) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	scarce := c.opts.Buffers < defaultBuffers || c.lingering+e.length() > c.opts.Buffers*3/2 || c.buffers.lent.Load() > 2*c.opts.Buffers
	if !l.forStream || e.length() < leastLingering || scarce {
		return false
	}
	c.lingering += e.length()
	l.consumed = make(chan struct{}, 1)
	if e.readToEnd {
		l.endLinger()
	}
	return true
}

// endLinger has the load written now, if it waits for a reader. Cache.mu is held.
func (l *load) endLinger() {
	select {
	case l.consumed <- struct{}{}:
	default:
	}
}

// writingBytes returns how much a load adds to Cache.writing. One that has lingered adds nothing: Cache.lingering counts it until it is written.
func (l *load) writingBytes() int64 {
	if l.consumed != nil {
		return 0
	}
	return l.end - l.start
}
