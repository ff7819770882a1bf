package chunkcache

import (
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/space"
)

// refreshBudget checks the free space of the disk, and reports whether files must be dropped.
func (c *Cache) refreshBudget() (over bool) {
	usage, _ := c.disk.Usage() // after an error, only the settings limit the cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.space.Resize(usage) {
		c.log.Warn("the cache disk is nearly full; shrinking the cache", "keeps", c.space.Budget, "of", c.space.Used)
	}
	c.policy.DiskBudget = c.space.Budget
	c.requestTrim()
	return c.space.IsOverBudget()
}

// reserve reserves space for e's file, and reports whether there was enough. If mayTrim is set, it
// removes other files to free space. Nothing can be reserved until the initial directory scan has
// finished.
func (c *Cache) reserve(e *extent, mayTrim bool) bool {
	size := chunkfile.Size(e.Start, e.Length())
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if e.state == removed || c.closed || !c.space.CouldFit(size) {
			return false
		}
		if c.space.Reserve(&e.Entry, size) {
			c.requestTrim()
			return true
		}
		if !mayTrim {
			return false
		}
		victims := c.removeTrimmed(c.space.TrimFor(size, time.Now()))
		switch {
		case len(victims) > 0:
			c.mu.Unlock()
			c.dispose(victims)
			c.mu.Lock()
		case c.space.Unlinking > 0:
			c.freed.Wait()
		default:
			return false
		}
	}
}

// requestTrim wakes housekeep if the cache is nearly full. The caller holds c.mu.
func (c *Cache) requestTrim() {
	if c.space.NeedsTrim() {
		c.trimWanted.send()
	}
}

// trim drops the least recently used files until the low watermark is reached.
func (c *Cache) trim() {
	c.mu.Lock()
	victims := c.removeTrimmed(c.space.Trim(time.Now()))
	c.mu.Unlock()
	c.dispose(victims)
}

// removeTrimmed removes the extents that a trim has selected. The caller holds c.mu, and must pass the
// result to dispose.
func (c *Cache) removeTrimmed(entries []*space.Entry) []*extent {
	victims := extentsOf(entries)
	for _, e := range victims {
		c.remove(e)
	}
	c.opts.Metrics.Trimmed(len(victims))
	return victims
}

func extentsOf(entries []*space.Entry) (extents []*extent) {
	for _, e := range entries {
		extents = append(extents, e.Owner.(*extent))
	}
	return extents
}

// remove removes e from its object and its list. Its file remains until dispose deletes it. The
// caller holds c.mu.
func (c *Cache) remove(e *extent) {
	e.obj.remove(e)
	c.space.Remove(&e.Entry)
	e.state = removed
	c.forgetIfUnused(e.obj)
}

// dispose deletes the files of stored extents that have been removed, and releases their space.
func (c *Cache) dispose(extents []*extent) {
	for _, e := range extents {
		err := c.disk.Unlink(e.obj.dir, e.fileID().Name())
		c.mu.Lock()
		f := c.open.detach(e)
		c.space.Unlinked(&e.Entry, err == nil)
		empty := c.objects[e.obj.hash] == nil
		c.freed.Broadcast()
		c.mu.Unlock()
		f.Close()
		if err != nil {
			c.health.failed("remove chunk", err)
		}
		if empty {
			c.disk.Rmdir(e.obj.dir)
		}
	}
}

// retryDispose retries the deletion of files that could not be deleted earlier.
func (c *Cache) retryDispose() {
	c.mu.Lock()
	left := extentsOf(c.space.RetryUnlinks())
	c.mu.Unlock()
	c.dispose(left)
}

// forgetIfUnused unregisters obj if it has no extents and no users. The caller holds c.mu.
func (c *Cache) forgetIfUnused(obj *object) {
	if len(obj.extents) == 0 && obj.users == 0 && obj.dirScan == nil && obj.index == nil && c.objects[obj.hash] == obj {
		delete(c.objects, obj.hash)
		delete(c.byKey, obj.key)
	}
}
