package chunkcache

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// purgeTimeout is how long Purge waits for fetches in flight. Their bytes are discarded in any case.
const purgeTimeout = 10 * time.Second

// Drop removes an object and its index from the cache. It does not affect reads in progress, and
// does not wait for the store.
func (c *Cache) Drop(key string) {
	c.mu.Lock()
	for c.byKey[key] == nil || c.byKey[key].dirScan != nil {
		if c.closed || c.registerObject(c.ctx, key) != nil {
			c.mu.Unlock()
			return
		}
	}
	d := c.dropObject(c.byKey[key])
	c.mu.Unlock()
	c.dispose(d.files)
}

// Keys returns the keys of the objects that have been read since the cache was opened, and are still in it.
func (c *Cache) Keys() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.byKey))
}

// Purge is like Drop for several objects. If all is set, it also drops every other object that has
// chunks. It returns the number of bytes removed. It waits until the cache directory has been
// scanned, and briefly for the objects' fetches in flight, so that these do not overlap with the
// next read.
func (c *Cache) Purge(ctx context.Context, keys []string, all bool) (int64, error) {
	if err := c.awaitWalk(ctx); err != nil {
		return 0, err
	}
	var hashes []fetch.Hash
	if all {
		c.mu.Lock()
		hashes = slices.Collect(maps.Keys(c.objects))
		clear(c.policy.Bypassed)
		c.mu.Unlock()
	}
	for _, key := range keys { // an index can be in memory although its object has no chunks
		hashes = append(hashes, fetch.HashKey(key))
	}
	var bytes int64
	var inFlight []<-chan struct{}
	for _, h := range hashes {
		d, err := c.dropHash(h)
		if err != nil {
			return bytes, err
		}
		c.dispose(d.files)
		bytes += d.bytes
		inFlight = append(inFlight, d.inFlight...)
	}

	c.mu.Lock()
	c.space.ForgetDrops(hashes, all)
	c.mu.Unlock()

	wait, cancel := context.WithTimeout(ctx, purgeTimeout)
	defer cancel()
	for _, done := range inFlight {
		_ = awaitUncounted(wait, done) // see purgeTimeout
	}
	return bytes, context.Cause(ctx)
}

// awaitWalk waits until the files of earlier runs are known.
func (c *Cache) awaitWalk(ctx context.Context) error {
	select {
	case <-c.walkDone:
		return nil
	case <-c.ctx.Done():
		return ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// dropped describes the work that remains after dropObject.
type dropped struct {
	bytes    int64             // bytes that were cached or being fetched
	files    []*extent         // for dispose
	inFlight []<-chan struct{} // closed when the fetches have ended
}

// dropHash is like dropObject, for an object that the cache may not know.
func (c *Cache) dropHash(h fetch.Hash) (dropped, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return dropped{}, ErrClosed
	}
	if obj := c.objects[h]; obj != nil {
		return c.dropObject(obj), nil
	}
	c.memory.Del(fetch.ShortHash(h))
	delete(c.policy.Bypassed, h)
	return dropped{}, nil
}

// dropObject removes the extents, the index and the pending read-ahead of an object. The caller
// holds c.mu.
func (c *Cache) dropObject(obj *object) (d dropped) {
	obj.users++
	obj.table = nil
	obj.streams = nil
	c.policy.Forget(obj.hash)
	c.memory.Del(fetch.ShortHash(obj.hash))
	if call := obj.index; call != nil {
		call.ahead = nil
		d.inFlight = append(d.inFlight, call.done)
	}
	for len(obj.extents) > 0 {
		e := obj.extents[0]
		if e.state == queued && e.Pins == 0 {
			c.abort(e, errCanceled)
			continue
		}
		d.bytes += e.Length()
		switch e.state {
		case inMemory:
			c.release(e)
		case stored:
			d.files = append(d.files, e)
			c.remove(e)
		default:
			d.inFlight = append(d.inFlight, e.load.settled)
			e.load.changed.send()
			c.remove(e)
		}
	}
	obj.users--
	c.forgetIfUnused(obj)
	return d
}
