package chunkcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
)

// warmAttempts is how many times Warm fetches a chunk that does not reach the disk.
const warmAttempts = 3

var errNotStored = errors.New("the cache's disk is full or failing")

// WarmResult is the result of [Cache.Warm], in bytes.
type WarmResult struct {
	Cached   int64 // requested bytes that are on the cache's disk at the end
	Fetched  int64 // from the store
	Capacity int64 // the size of the cache after a trim
}

// Warm loads objects into the cache, each from its Off to its end, in order. Its fetches have the
// lowest priority. The chunks count as just read, so they stay until the cache needs their space.
// Warm skips a lost, archived or corrupt object, and returns the first such error at the end. It
// stops at any other error, and before it would displace its own chunks. The result is always
// valid. progress gets the number of requested bytes that are done, from one goroutine at a time.
func (c *Cache) Warm(ctx context.Context, targets []PrefetchTarget, progress func(done int64)) (WarmResult, error) {
	if err := c.awaitWalk(ctx); err != nil {
		return WarmResult{}, err
	}
	c.readers.Add(1)
	defer c.endRead()
	c.mu.Lock()
	w := &warmer{c: c, progress: progress}
	w.space, w.files = c.space.Capacity()
	// Half of the memory and of the slots for bulk fetches remain for read-ahead.
	parallel := min(int(c.sched.Memory.ForBulk()/c.opts.ChunkSize), c.sched.BulkSlots()) / 2
	c.mu.Unlock()
	result := WarmResult{Capacity: w.space}
	group, groupCtx := errgroup.WithContext(ctx)
	w.slots = c.opts.Pacer.NewSlots(diskpacer.Warm, max(1, parallel))
	err := w.queue(groupCtx, group, targets)
	err = cmp.Or(group.Wait(), err, w.unreadable)
	result.Fetched = w.fetched
	for _, p := range targets {
		result.Cached += c.storedFrom(p)
	}
	return result, err
}

// warmer is the state of one call of Warm.
type warmer struct {
	c            *Cache
	slots        *diskpacer.Slots
	space, files int64 // the remaining capacity of the cache, in bytes and files

	mu            sync.Mutex // guards the following fields
	progress      func(done int64)
	done, fetched int64
	unreadable    error // the error of the first skipped object
}

// skips reports whether err concerns only one object, and if so records it.
func (w *warmer) skips(o Object, err error) bool {
	if !isObjectFault(err) {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unreadable = cmp.Or(w.unreadable, fmt.Errorf("skipped the unreadable object %s: %w", o.Key, err))
	return true
}

// queue starts loading one chunk after another, for as long as the chunks fit.
func (w *warmer) queue(ctx context.Context, group *errgroup.Group, targets []PrefetchTarget) error {
	for _, p := range targets {
		if p.Off < 0 || p.Off >= p.Object.Size {
			return fmt.Errorf("%w: position %d of %s, which has %d bytes", ErrRange, p.Off, p.Object.Key, p.Object.Size)
		}
		t, err := w.c.tableOf(ctx, p.Object)
		if w.skips(p.Object, err) {
			continue
		}
		if err != nil {
			return err
		}
		var skipped atomic.Bool
		for k := t.ChunkAt(p.Off); k < len(t.Chunks) && !skipped.Load(); k++ {
			lo, hi := t.Chunk(k)
			w.space -= chunkfile.Size(lo, hi-lo)
			w.files--
			if w.space < 0 || w.files < 0 || ctx.Err() != nil {
				return context.Cause(ctx)
			}
			w.slots.Acquire()
			group.Go(func() error {
				defer w.slots.Release()
				fetched, err := w.c.warmRange(ctx, p.Object, t, lo, hi)
				if w.skips(p.Object, err) {
					skipped.Store(true)
					err = nil
				}
				w.mu.Lock()
				defer w.mu.Unlock()
				w.fetched += fetched
				if err == nil && !skipped.Load() {
					w.done += hi - max(lo, p.Off)
					w.progress(w.done)
				}
				return err
			})
		}
	}
	return nil
}

// tableOf returns the table of an object, and loads it if necessary. The directory scan must have
// finished.
func (c *Cache) tableOf(ctx context.Context, o Object) (*table, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	obj, err := c.objectOf(ctx, o.Key)
	if err != nil {
		return nil, err
	}
	defer c.forgetIfUnused(obj)
	if t := c.cachedTable(obj, o.Size); t != nil {
		return t, nil
	}
	return c.awaitTable(ctx, obj, o, awaitUncounted)
}

// objectOf registers an object. The caller holds c.mu, which is not released because the directory
// scan has finished.
func (c *Cache) objectOf(ctx context.Context, key string) (*object, error) {
	if c.closed {
		return nil, ErrClosed
	}
	err := c.registerObject(ctx, key)
	return c.byKey[key], err
}

// warmRange waits until [lo, hi) of an object is on disk, and returns the number of bytes fetched.
func (c *Cache) warmRange(ctx context.Context, o Object, t *table, lo, hi int64) (fetched int64, _ error) {
	failure := errNotStored
	for attempt := 0; ; attempt++ {
		loads, complete, err := c.warmStep(ctx, o, t, lo, hi, attempt < warmAttempts)
		if complete || err != nil {
			return fetched, err
		}
		if attempt == warmAttempts {
			return fetched, failure
		}
		for _, l := range loads {
			if err := awaitUncounted(ctx, l.settled); err != nil {
				return fetched, err
			}
			switch arrived, err := l.poll(l.end); {
			case err != nil && !errors.Is(err, errCanceled):
				failure = err
			case arrived && err == nil:
				fetched += l.end - l.start
			}
		}
	}
}

// warmStep marks the extents in [lo, hi) as just read, and reports whether the whole range is on
// disk. If mayFetch is set, it queues fetches for the missing parts. It returns the loads to wait for.
func (c *Cache) warmStep(ctx context.Context, o Object, t *table, lo, hi int64, mayFetch bool) (loads []*load, complete bool, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	obj, err := c.objectOf(ctx, o.Key)
	if err != nil {
		return nil, false, err
	}
	obj.users++ // keeps obj registered while it has no extents
	c.dropMisaligned(obj, t, lo, hi)
	for _, e := range obj.within(lo, hi) {
		if e.state == inMemory && mayFetch { // only a fetch writes a file
			c.release(e)
		}
	}
	if mayFetch {
		for _, g := range obj.gaps(lo, hi) {
			c.add(obj, newLoad(o, t, g, fetch.Warming))
		}
	}
	complete = len(obj.gaps(lo, hi)) == 0
	for _, e := range obj.within(lo, hi) {
		if e.Cold {
			c.space.UnmarkCold(&e.Entry)
		}
		e.referenced = true
		c.space.Touch(&e.Entry, time.Now())
		e.unread = nil
		if e.state != stored {
			e.load.Keep = true
			e.load.changed.send()
			loads = append(loads, e.load)
			complete = false
		}
	}
	obj.users--
	c.forgetIfUnused(obj)
	c.dispatch()
	return loads, complete, nil
}

// storedFrom returns how many bytes of an object are on disk, from p.Off to the end.
func (c *Cache) storedFrom(p PrefetchTarget) (n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	obj := c.objects[fetch.HashKey(p.Object.Key)]
	if obj == nil {
		return 0
	}
	for _, e := range obj.within(p.Off, p.Object.Size) {
		if e.state == stored {
			n += e.End - max(e.Start, p.Off)
		}
	}
	return n
}
