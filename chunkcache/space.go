package chunkcache

import (
	"cmp"
	"slices"
	"time"
)

// aheadGrace is the grace period for extents that were read ahead. Extents that are still unread
// after it are dropped first.
const aheadGrace = 30 * time.Second

// space accounts for the disk space of the cache, in bytes. It is guarded by Cache.mu.
type space struct {
	budget         int64
	used           int64 // by files, including the reservations of fetches
	files          int   // counted like used
	unlinking      int64 // the part of used in files that are being removed
	unlinkingFiles int
	undeleted      []*extent // removed extents whose files could not be deleted; part of used
	shrunk         bool      // the cache has shrunk because the disk is nearly full
}

// refreshBudget computes the budget from the settings, the size of the disk and its free space, and
// reports whether files must be dropped. The cache shrinks when the disk fills up, because the
// broker's files may be on the same disk. A broker takes a full disk offline, whereas the cache
// only has to fetch data again. If the free space cannot be determined, only the settings apply.
func (c *Cache) refreshBudget() (over bool) {
	size, free, err := c.disk.available()
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.space
	budget := c.opts.Size
	if err == nil {
		budget = min(budget, int64(float64(size)*float64(c.opts.SizePercent)/100))
	}
	available := s.used + free
	scarce := err == nil && c.walked && available < budget
	if scarce {
		budget = max(available, 0)
	}
	s.budget = budget
	over = s.used-s.unlinking > budget
	if over && scarce && !s.shrunk {
		c.log.Warn("the cache disk is nearly full; shrinking the cache", "keeps", budget, "of", s.used)
	}
	s.shrunk = scarce && (over || s.shrunk)
	c.requestTrim()
	return over
}

// reserve reserves space for e's file, and reports whether there was enough. If mayTrim is set, it
// removes other files to free space. Nothing can be reserved until the initial directory scan has
// finished.
func (c *Cache) reserve(e *extent, mayTrim bool) bool {
	size := fileSize(e.start, e.length())
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		s := &c.space
		if e.state == removed || !c.walked || c.closed || size > s.budget {
			return false
		}
		if s.used+size <= s.budget && s.files < c.opts.MaxObjects {
			s.used += size
			s.files++
			e.size = size
			c.requestTrim()
			return true
		}
		if !mayTrim {
			return false
		}
		victims := c.victims(s.budget-size, c.opts.MaxObjects-1)
		switch {
		case len(victims) > 0:
			c.mu.Unlock()
			c.dispose(victims)
			c.mu.Lock()
		case s.unlinking > 0:
			c.freed.Wait()
		default:
			return false
		}
	}
}

// unreserve releases the space of e. The caller holds c.mu.
func (c *Cache) unreserve(e *extent) {
	if e.size > 0 {
		c.space.used -= e.size
		c.space.files--
		e.size = 0
	}
}

// requestTrim requests a trim if three quarters of the space between the low watermark and the
// budget are used. The caller holds c.mu.
func (c *Cache) requestTrim() {
	if !c.walked { // the files of earlier runs are unranked, so a trim would only delay the next
		return
	}
	s := &c.space
	high := func(limit int64) int64 { return limit - (limit-c.low(limit))/4 }
	if s.used-s.unlinking > high(s.budget) || int64(s.files-s.unlinkingFiles) > high(int64(c.opts.MaxObjects)) {
		select {
		case c.trimWanted <- struct{}{}:
		default:
		}
	}
}

func (c *Cache) low(limit int64) int64 { return limit * int64(c.opts.LowWatermarkPercent) / 100 }

// trim drops the least recently used files until the low watermark is reached.
func (c *Cache) trim() {
	c.mu.Lock()
	victims := c.victims(c.low(c.space.budget), int(c.low(int64(c.opts.MaxObjects))))
	c.mu.Unlock()
	c.dispose(victims)
}

// coldPenalty is added to the age of extents that only cold readers have read, while those extents
// exceed coldShare.
const coldPenalty = time.Hour

// victims removes unpinned extents from their objects until at most the given number of bytes and
// files remain. Extents that were read ahead and not read within aheadGrace go first, followed by
// the least recently used. The caller holds c.mu, and must pass the result to dispose.
func (c *Cache) victims(bytes int64, files int) []*extent {
	var out []*extent
	s := &c.space
	over := func() bool { return s.used-s.unlinking > bytes || s.files-s.unlinkingFiles > files }
	take := func(e *extent) (next *extent) {
		next = e.newer
		if e.pins == 0 {
			c.noteDrop(e)
			c.remove(e)
			out = append(out, e)
		}
		return next
	}
	graceOver := time.Now().Add(-aheadGrace).UnixNano()
	for _, l := range []*lru{&c.unread, &c.coldUnread} {
		for e := l.last; e != nil && e.accessed <= graceOver && over(); {
			e = take(e)
		}
	}
	hot := c.lru.last
	// data that was read goes before unread data
	colds := [...]*extent{c.coldDone.last, c.cold.last, c.coldUnread.last}
	for over() {
		next := &hot
		for i := range colds {
			if c.coldGoesFirst(colds[i], hot) {
				next = &colds[i]
				break
			}
		}
		if *next == nil {
			break
		}
		*next = take(*next)
	}
	for e := c.unread.last; e != nil && over(); {
		e = take(e)
	}
	c.opts.Metrics.Trimmed(len(out))
	return out
}

// coldGoesFirst reports whether cold, the oldest extent of cold readers, should be dropped before
// hot, the oldest extent of other readers. Either may be nil. The caller holds c.mu.
func (c *Cache) coldGoesFirst(cold, hot *extent) bool {
	if cold == nil || hot == nil {
		return cold != nil
	}
	age := cold.accessed
	if c.coldBytes > c.coldShare() {
		age -= int64(coldPenalty)
	}
	return age <= hot.accessed
}

// remove removes e from its object and its list. Its file remains until dispose deletes it. The
// caller holds c.mu.
func (c *Cache) remove(e *extent) {
	e.obj.remove(e)
	e.unlist()
	c.clearAhead(e)
	if e.state == stored {
		c.space.unlinking += e.size
		c.space.unlinkingFiles++
		if e.cold {
			c.coldBytes -= e.size
		}
	}
	e.state = removed
	c.forgetIfUnused(e.obj)
}

// dispose deletes the files of stored extents that have been removed, and releases their space.
func (c *Cache) dispose(extents []*extent) {
	for _, e := range extents {
		err := c.disk.unlink(e.obj.dir, fileName(e))
		c.mu.Lock()
		f := c.detachFile(e)
		c.space.unlinking -= e.size
		c.space.unlinkingFiles--
		if err == nil {
			c.unreserve(e)
		} else {
			c.space.undeleted = append(c.space.undeleted, e)
		}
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
	left := c.space.undeleted
	c.space.undeleted = nil
	for _, e := range left {
		c.space.unlinking += e.size
		c.space.unlinkingFiles++
	}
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

// rank appends the extents that were found on disk to the LRU list, after all extents that have
// been used since startup.
func (c *Cache) rank(found []*extent) {
	slices.SortFunc(found, func(a, b *extent) int { return cmp.Compare(b.accessed, a.accessed) })
	for _, e := range found {
		if e.state == stored && e.list == nil {
			c.lru.pushLast(e)
		}
	}
}
