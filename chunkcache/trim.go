package chunkcache

import "time"

// refreshBudget checks the free space of the disk, and reports whether files must be dropped.
func (c *Cache) refreshBudget() (over bool) {
	usage, _ := c.disk.usage() // after an error, only the settings limit the cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.space.resize(usage) {
		c.log.Warn("the cache disk is nearly full; shrinking the cache", "keeps", c.space.budget, "of", c.space.used)
	}
	c.policy.diskBudget = c.space.budget
	c.requestTrim()
	return c.space.isOverBudget()
}

// reserve reserves space for e's file, and reports whether there was enough. If mayTrim is set, it
// removes other files to free space. Nothing can be reserved until the initial directory scan has
// finished.
func (c *Cache) reserve(e *extent, mayTrim bool) bool {
	size := fileSize(e.start, e.length())
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if e.state == removed || c.closed || !c.space.couldFit(size) {
			return false
		}
		if c.space.reserve(&e.entry, size) {
			c.requestTrim()
			return true
		}
		if !mayTrim {
			return false
		}
		victims := c.removeTrimmed(c.space.trimFor(size, time.Now()))
		switch {
		case len(victims) > 0:
			c.mu.Unlock()
			c.dispose(victims)
			c.mu.Lock()
		case c.space.unlinking > 0:
			c.freed.Wait()
		default:
			return false
		}
	}
}

// requestTrim wakes housekeep if the cache is nearly full. The caller holds c.mu.
func (c *Cache) requestTrim() {
	if c.space.needsTrim() {
		c.trimWanted.send()
	}
}

// trim drops the least recently used files until the low watermark is reached.
func (c *Cache) trim() {
	c.mu.Lock()
	victims := c.removeTrimmed(c.space.trim(time.Now()))
	c.mu.Unlock()
	c.dispose(victims)
}

// removeTrimmed removes the extents that a trim has selected. The caller holds c.mu, and must pass the
// result to dispose.
func (c *Cache) removeTrimmed(entries []*entry) []*extent {
	victims := extentsOf(entries)
	for _, e := range victims {
		c.remove(e)
	}
	c.opts.Metrics.Trimmed(len(victims))
	return victims
}

func extentsOf(entries []*entry) (extents []*extent) {
	for _, e := range entries {
		extents = append(extents, e.owner.(*extent))
	}
	return extents
}

// remove removes e from its object and its list. Its file remains until dispose deletes it. The
// caller holds c.mu.
func (c *Cache) remove(e *extent) {
	e.obj.remove(e)
	c.space.remove(&e.entry)
	e.state = removed
	c.forgetIfUnused(e.obj)
}

// dispose deletes the files of stored extents that have been removed, and releases their space.
func (c *Cache) dispose(extents []*extent) {
	for _, e := range extents {
		err := c.disk.unlink(e.obj.dir, fileName(e))
		c.mu.Lock()
		f := c.detachFile(e)
		c.space.unlinked(&e.entry, err == nil)
		empty := c.objects[e.obj.hash] == nil
		c.freed.Broadcast()
		c.mu.Unlock()
		f.close()
		if err != nil {
			c.diskFailed("remove chunk", err)
		}
		if empty {
			c.disk.rmdir(e.obj.dir)
		}
	}
}

// retryDispose retries the deletion of files that could not be deleted earlier.
func (c *Cache) retryDispose() {
	c.mu.Lock()
	left := extentsOf(c.space.retryUnlinks())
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
