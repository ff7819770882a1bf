package chunkcache

import "time"

// backfillTimeout is the time without a read after which a cold reader counts as stopped.
const backfillTimeout = time.Minute

// backfills maps each object that cold readers are reading to the time of their last read, in Unix
// nanoseconds. Reads of extents that other readers also use do not count. It is guarded by
// Cache.mu.
type backfills map[*object]int64

// note records whether the latest reader of obj is a cold reader.
func (b backfills) note(obj *object, cold bool) {
	obj.cold = cold
	if cold {
		b[obj] = time.Now().UnixNano()
	}
}

// prune removes the readers that have stopped.
func (b backfills) prune() {
	stopped := time.Now().Add(-backfillTimeout).UnixNano()
	for obj, last := range b {
		if last < stopped {
			delete(b, obj)
		}
	}
}

// coldNeed returns how many bytes the cold readers need so that nothing is fetched twice. Each
// needs its current chunk and the next one. The caller holds c.mu.
func (c *Cache) coldNeed() int64 { return int64(len(c.backfills)) * 2 * c.opts.ChunkSize }

// coldShare returns how many bytes of cold readers' data are kept as long as other data. The result
// is coldNeed, but at least a sixteenth of the budget and at most maxColdShare. The caller holds
// c.mu.
func (c *Cache) coldShare() int64 {
	return min(max(c.coldNeed(), c.space.budget/16), c.maxColdShare())
}

// maxColdShare returns the upper limit of coldShare, which is a quarter of the budget, or the whole
// budget while no other reader needs space. The caller holds c.mu.
func (c *Cache) maxColdShare() int64 {
	if c.contended() {
		return c.space.budget / 4
	}
	return c.space.budget
}

// contended reports whether cold readers take space from other readers, that is, whether other
// readers use the cache and it is nearly full. The caller holds c.mu.
func (c *Cache) contended() bool {
	return c.lru.first != nil && c.space.used-c.space.unlinking > c.low(c.space.budget)
}

// tooManyCold reports whether the cache is too small for all cold readers. In that case only the
// ranges that they request are fetched, and not the rest of the chunk. The caller holds c.mu.
func (c *Cache) tooManyCold() bool { return c.coldNeed() > c.maxColdShare() }
