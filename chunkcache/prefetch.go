package chunkcache

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
)

// prefetchChunks is the number of chunks that one Prefetch requests at a time.
const prefetchChunks = 4

// Prefetch waits until the n bytes at off have arrived from the store, and fetches the missing
// parts with a reader's priority. It does not keep them from being dropped afterwards. Its errors
// are those of [Cache.ReadAt], and the fetch continues when ctx ends.
func (c *Cache) Prefetch(ctx context.Context, o Object, off, n int64) error {
	if off < 0 || n < 0 || off > o.Size || n > o.Size-off {
		return fmt.Errorf("%w: %d bytes at %d of %s, which has %d", ErrRange, n, off, o.Key, o.Size)
	}
	c.readers.Add(1)
	defer c.endRead()
	o.forPrefetch = true
	for end := off + n; off < end; {
		g, err := c.pin(ctx, o, off, min(end-off, prefetchChunks*c.opts.ChunkSize), false)
		if err == nil {
			if g.load != nil {
				_, err = c.awaitLoad(ctx, g.load, g.need)
			}
			c.unpin(&g)
		}
		if errors.Is(err, errCanceled) {
			continue
		}
		if err != nil {
			c.abandon(o.Key, off, end)
			return err
		}
		off = g.need
	}
	return nil
}

// PrefetchTarget is a prefetch target: a position at which a reader may soon read a batch header.
type PrefetchTarget struct {
	Object Object
	Off    int64
	// Exact is set if the read will be at Off, and not somewhere after it.
	Exact bool
	// Length is the minimum number of bytes that are fetched, for a reader that needs more than a header.
	Length int64
	// Claim, if not nil, is called before anything is fetched for the target. If it returns false,
	// the target is skipped.
	Claim func() bool
}

// PrefetchHeaders prefetches, in the background, the data that reads of batch headers at some targets would
// wait for. The data may never be needed, so nothing more is fetched for a target until a reader
// arrives. find returns the targets. It is called in the background, with no lock held, and may
// read small local files.
//
// Without this prefetch, a Kafka consumer of 100 evicted partitions waits for 100 GETs in sequence,
// and at least 2.5 times as long for its first record.
func (c *Cache) PrefetchHeaders(find func() []PrefetchTarget) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.health.isFailing() {
		return
	}
	c.wg.Go(func() {
		for _, p := range find() {
			if p.Claim == nil || p.Claim() {
				c.prefetchAt(p)
			}
		}
	})
}

// prefetchAt queues the fetch for one target, unless the data is cached or being fetched.
func (c *Cache) prefetchAt(p PrefetchTarget) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var t *table
	for !c.closed && p.Off >= 0 && p.Off < p.Object.Size {
		obj := c.byKey[p.Object.Key]
		if obj == nil || obj.dirScan != nil {
			if c.registerObject(c.ctx, p.Object.Key) != nil {
				return
			}
			continue
		}
		if t == nil {
			t = c.cachedTable(obj, p.Object.Size)
		}
		if t == nil { // keep the result, because the memory cache may not retain it
			var err error
			if t, err = c.awaitTable(c.ctx, obj, p.Object, awaitUncounted); err != nil {
				return
			}
			continue
		}
		obj.users++ // keeps obj registered even if nothing is fetched
		c.queuePredicted(obj, t, p)
		obj.users--
		c.forgetIfUnused(obj)
		return
	}
}

// queuePredicted queues the missing parts of a target. The caller holds c.mu.
func (c *Cache) queuePredicted(obj *object, t *table, p PrefetchTarget) {
	length := c.policy.FirstAnswer
	if p.Exact {
		length = min(length, scan.SmallFetch)
	}
	length = max(length, p.Length)

	c.dropMisaligned(obj, t, p.Off, p.Off+length)
	needsOnlyHeader := p.Exact && p.Length == 0
	if needsOnlyHeader && obj.find(p.Off) != nil {
		return
	}

	start := t.Floor(p.Off)
	for _, g := range obj.gaps(start, t.Ceil(start+length)) {
		if !c.addBackground(obj, newLoad(p.Object, t, g, fetch.Predicted)) {
			break
		}

		e := obj.find(g.Lo)
		if e != nil && g.Lo <= p.Off {
			e.predicted = true
			c.opts.Metrics.Prefetched()
		}
	}
	c.dispatch()
}

// predictionHit is called when a reader reaches a prefetched extent. The extent usually contains
// only the data that a header read waits for, so predictionHit fetches the data that a broker sends
// after the header. The caller holds c.mu.
func (c *Cache) predictionHit(e *extent, o Object, off int64) {
	e.predicted = false
	c.opts.Metrics.PrefetchHit()
	c.policy.NoteSeek(e.obj.hash, e.obj.streams, off, time.Now())
	t := c.cachedTable(e.obj, o.Size)
	if t == nil || c.health.isFailing() {
		return
	}
	for _, g := range c.missing(e.obj, t, e.End, t.Ceil(off+c.policy.MinFetch(c.policy.HeaderRead))) {
		c.addBackground(e.obj, newLoad(o, t, g, fetch.Sending))
	}
	c.dispatch()
}
