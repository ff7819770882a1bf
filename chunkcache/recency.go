package chunkcache

import "time"

// touch makes e the most recently used. c.mu is held.
func (c *Cache) touch(e *extent) {
	e.referenced = true
	c.notAhead(e)
	e.accessed = time.Now().UnixNano()
	if l := c.listOf(e); e.state == stored && l.first != e {
		e.unlist()
		l.pushFirst(e)
	}
}

// aheadOf returns the counter of bytes that were read ahead and not read yet, for readers such as those of e. c.mu is held.
func (c *Cache) aheadOf(e *extent) *int64 {
	if e.cold {
		return &c.coldAheadBytes
	}
	return &c.aheadBytes
}

// notAhead stops counting e as read ahead and not read yet. c.mu is held.
func (c *Cache) notAhead(e *extent) {
	if e.ahead {
		*c.aheadOf(e) -= e.length()
		e.ahead = false
	}
}

// listOf returns the list for a stored extent that has been read. c.mu is held.
func (c *Cache) listOf(e *extent) *lru {
	switch {
	case e.cold && e.readToEnd:
		return &c.coldDone
	case e.cold:
		return &c.cold
	}
	return &c.lru
}

// unmarkCold makes e an extent of all readers, because one that is not cold reads it. c.mu is held.
func (c *Cache) unmarkCold(e *extent) {
	c.notAhead(e)
	e.cold = false
	if e.state == stored {
		c.coldBytes -= e.size
		e.unlist()
		c.lru.pushFirst(e)
	}
}
