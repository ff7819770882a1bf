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
