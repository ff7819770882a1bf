package chunkcache

import "time"

const (
	// lingerTime is how long an extent that was read ahead waits in memory for its reader. A reader
	// of about 100 MiB/s or more consumes all that may linger within that time. For slower readers,
	// the copies that lingering saves do not matter.
	lingerTime = 600 * time.Millisecond
	// sendLingerTime is the same for the data of a predicted send. It is shorter, because that data
	// occupies the send window.
	sendLingerTime = 250 * time.Millisecond
	// sendTime is how long the data of a send stays in memory after the broker has begun to read
	// it. The length of a send is unknown, and an earlier write with O_DIRECT would make the broker
	// wait for the disk.
	sendTime = 15 * time.Millisecond
	// minLingerSize is the size in bytes of the smallest extent that lingers. Small writes with
	// O_DIRECT are slow.
	minLingerSize = 768 << 10
	// directWrites is the maximum number of concurrent writes with O_DIRECT. More writes mean that
	// the disk is not keeping up, so they go through the page cache.
	directWrites = 2
)

// lingerAndPersist is like persist, but read-ahead and the data of a predicted send first wait for
// their reader. The reader is then served from memory, and the chunk file does not need to be in the
// page cache, because the kernel already caches the same data for the reader's own file.
//
// Lingering reduces the daemon's CPU time for a cold sequential scan from 3.3 to 2.2 s per GiB, at
// 30 ms of store latency.
func (c *Cache) lingerAndPersist(e *extent, l *load) {
	if !c.beginLinger(e, l) {
		c.persist(e, l)
		return
	}
	timeout := c.lingerTime
	if l.class == sending {
		timeout = min(timeout, sendLingerTime)
	}
	select {
	case <-l.consumed:
		if l.class == sending {
			time.Sleep(sendTime)
		}
		select {
		case c.writingDirect <- struct{}{}:
			l.direct = true
			defer func() { <-c.writingDirect }()
		default:
		}
	case <-time.After(timeout):
	case <-c.ctx.Done():
	}
	c.persist(e, l)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.releaseLinger(l)
}

// beginLinger reports whether e should wait for its reader.
func (c *Cache) beginLinger(e *extent, l *load) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.consumed == nil && !c.reserveLinger(l) {
		return false
	}
	l.endLingerIfConsumed(e)
	return true
}

// lingerLimit returns how many bytes may linger at a time.
func (c *Cache) lingerLimit() int64 { return c.opts.Buffers * 3 / 2 }

// reserveLinger reports whether l may linger, and if so accounts for its memory until releaseLinger.
// No load lingers while memory is scarce, which is always the case if Options.Buffers is below its
// default. The caller holds c.mu.
func (c *Cache) reserveLinger(l *load) bool {
	n := l.end - l.start
	scarce := c.opts.Buffers < defaultBuffers || c.lingering+n > c.lingerLimit() || c.buffers.inUse.Load() > 2*c.opts.Buffers
	if !l.forStream && l.class != sending || n < minLingerSize || scarce {
		return false
	}
	c.lingering += n
	l.consumed = make(chan struct{}, 1)
	return true
}

// releaseLinger undoes reserveLinger, if that has succeeded. The caller holds c.mu.
func (c *Cache) releaseLinger(l *load) {
	if l.consumed != nil {
		c.lingering -= l.end - l.start
	}
}

// endLingerIfConsumed makes a lingering load proceed to its write if a reader has reached the end of
// its extent e. For the data of a send, any read is enough. The caller holds Cache.mu.
func (l *load) endLingerIfConsumed(e *extent) {
	if !e.readToEnd && (l.class != sending || e.ahead) {
		return
	}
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
