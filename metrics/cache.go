package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
)

// Cache contains the metrics of the chunk cache and of cold reads.
type Cache struct {
	hits, misses             prometheus.Counter
	readBytes, hitBytes      prometheus.Counter
	trimmed, bad, bypassed   prometheus.Counter
	refetched                prometheus.Counter
	prefetches, prefetchHits prometheus.Counter
	waiting                  prometheus.Gauge
	coldSeconds              prometheus.Histogram
	fetched                  *prometheus.CounterVec
	batchFailures            prometheus.Counter
	topics                   TopicLabels
}

func newCache(r registry) *Cache {
	return &Cache{
		hits:          r.counter(descCacheHits),
		misses:        r.counter(descCacheMisses),
		readBytes:     r.counter(descCacheReadBytes),
		hitBytes:      r.counter(descCacheHitBytes),
		trimmed:       r.counter(descCacheTrimmed),
		bad:           r.counter(descCacheBad),
		bypassed:      r.counter(descCacheBypassed),
		refetched:     r.counter(descCacheRefetched),
		prefetches:    r.counter(descCachePrefetches),
		prefetchHits:  r.counter(descCachePrefetchHits),
		waiting:       r.gauge(descColdWaiting),
		coldSeconds:   r.histogram(descColdSeconds, prometheus.ExponentialBuckets(0.001, 2, 17)),
		fetched:       r.counters(descFetchedBytes),
		batchFailures: r.counter(descChecksumFailures),
	}
}

// Hit counts a read that did not wait for the store.
func (c *Cache) Hit() {
	if c != nil {
		c.hits.Inc()
	}
}

// Miss counts a read that waited for the store.
func (c *Cache) Miss() {
	if c != nil {
		c.misses.Inc()
	}
}

// Read counts the bytes of a read, and those among them that needed no download.
func (c *Cache) Read(bytes, hit int64) {
	if c != nil {
		add(c.readBytes, bytes)
		add(c.hitBytes, hit)
	}
}

// Trimmed counts n chunks that were dropped because the cache was full.
func (c *Cache) Trimmed(n int) {
	if c != nil {
		add(c.trimmed, int64(n))
	}
}

// Prefetched counts a prefetch.
func (c *Cache) Prefetched() {
	if c != nil {
		c.prefetches.Inc()
	}
}

// PrefetchHit counts a prefetch whose data is read for the first time.
func (c *Cache) PrefetchHit() {
	if c != nil {
		c.prefetchHits.Inc()
	}
}

// BadChunk counts a chunk that was corrupt on the cache's disk.
func (c *Cache) BadChunk() {
	if c != nil {
		c.bad.Inc()
	}
}

// Bypass counts a fetch that was not written to the cache's disk.
func (c *Cache) Bypass() {
	if c != nil {
		c.bypassed.Inc()
	}
}

// Refetched counts bytes that were fetched again within an hour after they had been dropped because
// the cache was full.
func (c *Cache) Refetched(bytes int64) {
	if c != nil {
		add(c.refetched, bytes)
	}
}

// Waiting adds delta (+1 or -1) to the reads that wait for the store.
func (c *Cache) Waiting(delta int) {
	if c != nil {
		c.waiting.Add(float64(delta))
	}
}

// ColdRead counts one read that waited for the store, and how long it waited.
func (c *Cache) ColdRead(seconds float64) {
	if c != nil {
		c.coldSeconds.Observe(seconds)
	}
}

// Fetched counts bytes that were fetched from the store for reads of topic.
func (c *Cache) Fetched(topic string, bytes int64) {
	if c != nil && bytes > 0 {
		c.fetched.WithLabelValues(c.topics.Label(topic)).Add(float64(bytes))
	}
}

// BadBatch counts a batch from the store whose own checksum did not match.
func (c *Cache) BadBatch() {
	if c != nil {
		c.batchFailures.Inc()
	}
}
