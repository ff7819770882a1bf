package logview

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// A memo keeps the results of slow loads in a bounded amount of memory.
//
// A load runs once for all its callers, and continues when they stop waiting, so a caller with a
// short timeout gets the result at a later call. Errors are not kept.
//
// A value that is in use is not evicted at once: a new load waits for free memory instead. Readers
// that cycle through more values than fit would otherwise load each of them at every call.

const (
	// A value is in use for idleAfter since the last call, but at most for maxInUse since its load.
	idleAfter = time.Second
	maxInUse  = 10 * time.Second
	// A value counts as released if no call has asked for it for abandonedAfter.
	abandonedAfter = time.Minute
	// entryCost is added to the size of each value, in bytes.
	entryCost = 512
)

// memoLoad computes a value, and returns its size in bytes. Its context ends with the cache.
type memoLoad[V any] func(context.Context) (value V, size int64, err error)

// memo is safe for concurrent use.
type memo[K comparable, V any] struct {
	ctx   context.Context
	stop  context.CancelFunc
	loads sync.WaitGroup
	limit int64

	mu      sync.Mutex // guards the fields below, and the entries until they are loaded
	entries map[K]*entry[K, V]
	order   list.List // of the loaded entries, the least recently used first
	size    int64
	changed chan struct{} // closed when memory may have become available
}

type entry[K comparable, V any] struct {
	key          K
	size         int64
	loaded, used time.Time
	place        *list.Element

	done  chan struct{} // closed when the fields below are set
	value V
	err   error
}

// newMemo returns a cache of limit bytes. A larger value is loaded when the cache has no other.
func newMemo[K comparable, V any](limit int64) *memo[K, V] {
	ctx, stop := context.WithCancel(context.Background())
	return &memo[K, V]{ctx: ctx, stop: stop, limit: limit, entries: map[K]*entry[K, V]{}, changed: make(chan struct{})}
}

// Close cancels the loads, and waits for them. Later loads fail.
func (c *memo[K, V]) Close() {
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.loads.Wait()
}

// Get returns the value of a key, and loads it if necessary. reserve is the memory that load needs.
func (c *memo[K, V]) Get(ctx context.Context, key K, reserve int64, load memoLoad[V]) (value V, err error) {
	for {
		e, changed, err := c.find(key, reserve+entryCost, load)
		if err != nil {
			return value, err
		}
		if e != nil {
			return e.wait(ctx)
		}

		select {
		case <-changed:
		case <-time.After(idleAfter):
		case <-ctx.Done():
			return value, context.Cause(ctx)
		}
	}
}

func (e *entry[K, V]) wait(ctx context.Context) (value V, err error) {
	select {
	case <-e.done: // a loaded value is returned even if ctx has ended
		return e.value, e.err
	default:
	}

	select {
	case <-e.done:
		return e.value, e.err
	case <-ctx.Done():
		return value, context.Cause(ctx)
	}
}

// Prefetch starts to load a value, unless the values that are not released would then take more
// than half of the memory.
func (c *memo[K, V]) Prefetch(key K, reserve int64, load memoLoad[V]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[key] != nil || c.ctx.Err() != nil {
		return
	}

	size := reserve + entryCost
	needed := c.size + size
	for place := c.order.Front(); place != nil && needed > c.limit/2; place = place.Next() {
		if e := place.Value.(*entry[K, V]); e.isReleased() {
			needed -= e.size
		}
	}
	if needed <= c.limit/2 && c.evictFor(size) {
		c.start(key, size, load)
	}
}

func (e *entry[K, V]) isReleased() bool { return time.Since(e.used) >= abandonedAfter }

func (e *entry[K, V]) isIdle() bool {
	return time.Since(e.used) >= idleAfter || time.Since(e.loaded) >= maxInUse
}

// Release says that a value is no longer in use. It stays until its memory is needed.
func (c *memo[K, V]) Release(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil || e.place == nil {
		return
	}

	e.used = time.Time{}
	c.notify()
}

// find returns the entry of a key, and starts its load if it is new. If there is no memory for it,
// find returns a channel to wait for instead.
func (c *memo[K, V]) find(key K, size int64, load memoLoad[V]) (*entry[K, V], <-chan struct{}, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		e.used = time.Now()
		if e.place != nil {
			c.order.MoveToBack(e.place)
		}
		return e, nil, nil
	}
	if err := c.ctx.Err(); err != nil {
		return nil, nil, err
	}
	if !c.evictFor(size) {
		return nil, c.changed, nil
	}
	return c.start(key, size, load), nil, nil
}

func (c *memo[K, V]) start(key K, size int64, load memoLoad[V]) *entry[K, V] {
	e := &entry[K, V]{key: key, size: size, done: make(chan struct{})}
	c.entries[key] = e
	c.size += size
	c.loads.Go(func() { c.run(e, load) })
	return e
}

// evictFor evicts released values and then idle ones, and reports whether size more bytes fit.
func (c *memo[K, V]) evictFor(size int64) bool {
	c.shrinkTo(c.limit-size, (*entry[K, V]).isReleased)
	c.shrinkTo(c.limit-size, (*entry[K, V]).isIdle)
	return c.size == 0 || c.size+size <= c.limit
}

func (c *memo[K, V]) shrinkTo(size int64, mayEvict func(*entry[K, V]) bool) {
	for place := c.order.Front(); place != nil && c.size > size; {
		e := place.Value.(*entry[K, V])
		place = place.Next()

		if mayEvict(e) {
			c.order.Remove(e.place)
			delete(c.entries, e.key)
			c.size -= e.size
		}
	}
}

func (c *memo[K, V]) run(e *entry[K, V], load memoLoad[V]) {
	value, size, err := load(c.ctx)

	c.mu.Lock()
	defer c.mu.Unlock()
	e.value, e.err = value, err
	close(e.done)
	c.size -= e.size
	c.notify()
	if err != nil {
		delete(c.entries, e.key)
		return
	}

	e.size = size + entryCost
	e.loaded = time.Now()
	e.used = e.loaded
	e.place = c.order.PushBack(e)
	c.size += e.size
}

func (c *memo[K, V]) notify() {
	close(c.changed)
	c.changed = make(chan struct{})
}
