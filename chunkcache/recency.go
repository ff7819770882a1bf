package chunkcache

import "time"

// touch makes e the most recently used extent. The caller holds c.mu.
func (c *Cache) touch(e *extent) {
	e.referenced = true
	c.clearAhead(e)
	e.accessed = time.Now().UnixNano()
	if l := c.listOf(e); e.state == stored && l.first != e {
		e.unlist()
		l.pushFirst(e)
	}
}

// aheadOf returns the counter of unread read-ahead bytes for e's kind of reader. The caller holds
// c.mu.
func (c *Cache) aheadOf(e *extent) *int64 {
	if e.cold {
		return &c.coldAheadBytes
	}
	return &c.aheadBytes
}

// clearAhead stops counting e as unread read-ahead. The caller holds c.mu.
func (c *Cache) clearAhead(e *extent) {
	if e.ahead {
		*c.aheadOf(e) -= e.length()
		e.ahead = false
	}
}

// aheadFits reports whether n more bytes may be read ahead to the disk. Unread read-ahead may use a
// quarter of the budget. For cold readers, the limit is half of coldShare while other readers need
// space. The caller holds c.mu.
func (c *Cache) aheadFits(cold bool, n int64) bool {
	limit, have := c.space.budget/4, c.aheadBytes
	if cold {
		have = c.coldAheadBytes
		if c.contended() {
			limit = c.coldShare() / 2
		}
	}
	return have == 0 || have+n <= limit
}

// expireAhead stops counting read-ahead that is still unread after aheadGrace. The windows of readers
// that have left would otherwise prevent all read-ahead until the next trim, which drops them first.
func (c *Cache) expireAhead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	graceOver := time.Now().Add(-aheadGrace).UnixNano()
	for _, l := range []*lru{&c.unread, &c.coldUnread} {
		for e := l.last; e != nil && e.accessed <= graceOver && *c.aheadOf(e) > 0; e = e.newer {
			c.clearAhead(e)
		}
	}
}

// listOf returns the list for a stored extent that has been read. The caller holds c.mu.
func (c *Cache) listOf(e *extent) *lru {
	switch {
	case e.cold && e.readToEnd:
		return &c.coldDone
	case e.cold:
		return &c.cold
	}
	return &c.lru
}

// unmarkCold makes e an ordinary extent, because a reader that is not cold has read it. The caller
// holds c.mu.
func (c *Cache) unmarkCold(e *extent) {
	c.clearAhead(e)
	e.cold = false
	if e.state == stored {
		c.coldBytes -= e.size
		e.unlist()
		c.lru.pushFirst(e)
	}
}
