package chunkcache

import (
	"math"
	"time"
)

const (
	// minWindow is the smallest read-ahead, in chunks, of a reader that has finished a chunk.
	minWindow = 2
	// windowMargin is how much more is read ahead than a steady reader and a steady store need.
	windowMargin = 1.5
	// smoothing is the number of samples over which a storeSpeed forgets about two thirds.
	smoothing = 8
	// longestSample limits the times that a storeSpeed records, so that it soon forgets an outage.
	longestSample = 2 * time.Second
	// A request that receives less than congestedRate bytes per second probably shares a saturated
	// link. More requests would then only delay the data that is needed first, so the read-ahead
	// stays within congestedWindow chunks.
	congestedRate   = 40 << 20
	congestedWindow = 4
	// The first read-ahead assumes a reader of typicalRate bytes per second. It has at most
	// maxFirstWindow chunks, because the reader may stop soon.
	typicalRate    = 256 << 20
	maxFirstWindow = 4
	// earlyBackoff is how long an early start prevents another, unless its reader continues.
	earlyBackoff = 30 * time.Second
)

// storeSpeed is the measured speed of one request to the store, as moving averages. It is guarded
// by Cache.mu.
type storeSpeed struct {
	latency float64 // seconds until the response begins
	perByte float64 // seconds for each byte of the response
	known   bool
	// latest is the latency of the last fetch of any size.
	latest time.Duration
}

// observe records a fetch of n bytes.
func (s *storeSpeed) observe(latency, transfer time.Duration, n int64) {
	latency = min(latency, longestSample)
	transfer = min(transfer, longestSample)
	weight := 1.0
	if s.known {
		weight /= smoothing
	}
	s.latency += weight * (latency.Seconds() - s.latency)
	s.perByte += weight * (transfer.Seconds()/float64(n) - s.perByte)
	s.known = true
}

// congested reports whether requests receive less than congestedRate.
func (s *storeSpeed) congested() bool { return s.perByte*congestedRate > 1 }

// chunksPerFetch returns how many chunks a reader that needs perChunk for each would consume while
// one chunk is fetched. The result is infinite if it is unknown.
func (s *storeSpeed) chunksPerFetch(chunk int64, perChunk time.Duration) float64 {
	if !s.known || perChunk <= 0 {
		return math.Inf(1)
	}
	return (s.latency + s.perByte*float64(chunk)) / perChunk.Seconds()
}

// firstWindow returns the read-ahead of a reader whose speed is not known yet. With a single chunk,
// the reader would wait for a high-latency store at each of the next doublings of its window. A
// larger window is used only while the store is otherwise idle. The caller holds c.mu.
func (c *Cache) firstWindow() int64 {
	// The reader itself may have a first fetch, and one for the rest of its chunk.
	idle := c.busy <= 2 && c.busyBackground <= 1 && c.queues[sending].Len() == 0
	if c.speed.congested() || !idle {
		return 1
	}
	needed := int64(math.Round(c.speed.latest.Seconds() * typicalRate / float64(c.opts.ChunkSize)))
	return max(1, min(needed, maxFirstWindow, int64(c.opts.ReadaheadMax)))
}

// startEarly reports whether the read-ahead of s begins together with its first fetch. On a
// high-latency store, the reader would otherwise wait again right after that fetch. The reader may
// not be sequential, so earlyBackoff limits the wasted downloads. The caller holds c.mu.
func (c *Cache) startEarly(s *stream) bool {
	window := c.firstWindow()
	if s.window > 0 || window == 1 || time.Now().Before(c.nextEarly) {
		return false
	}
	s.window, s.early, c.nextEarly = window, true, time.Now().Add(earlyBackoff)
	return true
}

// confirmEarly is called when a reader with an early start has read half a chunk. The reader may
// need less time for its first window than another fetch takes, so the window grows at once, as it
// does for an infinitely fast reader. The caller holds c.mu.
func (c *Cache) confirmEarly(s *stream) {
	s.early = false
	s.entered = time.Now()
	c.nextEarly = time.Time{}
	c.resizeWindow(s, s.entered)
}

// resizeWindow adapts the read-ahead of a reader that has reached another chunk, so that the window
// lasts longer than a fetch takes. A reader that waits for the store consumes one window per fetch,
// so its window keeps growing. The window at most doubles, and shrinks by at most one chunk, because
// brokers read in bursts. The caller holds c.mu.
func (c *Cache) resizeWindow(s *stream, now time.Time) {
	needed := math.Ceil(windowMargin*c.speed.chunksPerFetch(c.opts.ChunkSize, now.Sub(s.entered))) + 1
	if c.speed.congested() {
		needed = min(needed, congestedWindow)
	}
	window := int64(min(needed, float64(2*s.window)))
	s.window = min(max(window, s.window-1, minWindow), int64(c.opts.ReadaheadMax))
	s.entered = now
}
