package chunkcache

import "time"

const (
	// lingerTime is how long an extent that was read ahead waits in memory for its reader. With the
	// default read-ahead, that is enough for readers of 130 MiB/s or more. For slower readers, the
	// copies that lingering saves do not matter.
	lingerTime = 250 * time.Millisecond
	// minLingerSize is the size in bytes of the smallest extent that lingers. Small writes with
	// O_DIRECT are slow.
	minLingerSize = 2 << 20
	// directWrites is the maximum number of concurrent writes with O_DIRECT. More writes mean that
	// the disk is not keeping up, so they go through the page cache.
	directWrites = 2
)

// lingerAndPersist is like persist, but an extent that was read ahead first waits until its reader
// has reached its end. The reader is then served from memory, and the chunk file does not need to
// be in the page cache, because the kernel already caches the same data for the reader's own file.
//
// Lingering reduces the daemon's CPU time for a cold sequential scan from 3.3 to 2.2 s per GiB, at
// 30 ms of store latency. See docs/benchmarks.md.
func (c *Cache) lingerAndPersist(e *extent, l *load) {
	if !c.beginLinger(e, l) {
		c.persist(e, l)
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
	c.persist(e, l)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lingering -= e.length()
}

// beginLinger reports whether e should wait for its reader, and if so accounts for its memory. No
// extent lingers while memory is scarce, which is always the case if Options.Buffers is below its
// default.
func (c *Cache) beginLinger(e *extent, l *load) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	scarce := c.opts.Buffers < defaultBuffers || c.lingering+e.length() > c.opts.Buffers*3/2 || c.buffers.inUse.Load() > 2*c.opts.Buffers
	if !l.forStream || e.length() < minLingerSize || scarce {
		return false
	}
	c.lingering += e.length()
	l.consumed = make(chan struct{}, 1)
	if e.readToEnd {
		l.endLinger()
	}
	return true
}

// endLinger makes a lingering load proceed to its write. The caller holds Cache.mu.
func (l *load) endLinger() {
	select {
	case l.consumed <- struct{}{}:
	default:
	}
}

// writingBytes returns how much a load adds to Cache.writing. A load that has lingered adds
// nothing, because Cache.lingering counts it until it is written.
func (l *load) writingBytes() int64 {
	if l.consumed != nil {
		return 0
	}
	return l.end - l.start
}
