package chunkcache

// lru is a list of entries, the most recently used first.
type lru struct {
	first, last *entry
}

func (l *lru) pushFirst(e *entry) {
	e.list = l
	e.newer = nil
	e.older = l.first
	if l.first != nil {
		l.first.newer = e
	} else {
		l.last = e
	}
	l.first = e
}

// insert adds e in the order of last use. The search begins at the most recently used entry.
func (l *lru) insert(e *entry) {
	at := l.first
	for at != nil && at.accessed > e.accessed {
		at = at.older
	}
	switch {
	case at == nil:
		l.pushLast(e)
	case at == l.first:
		l.pushFirst(e)
	default:
		e.list = l
		e.newer = at.newer
		e.older = at
		at.newer.older, at.newer = e, e
	}
}

func (l *lru) pushLast(e *entry) {
	e.list = l
	e.newer = l.last
	e.older = nil
	if l.last != nil {
		l.last.older = e
	} else {
		l.first = e
	}
	l.last = e
}

// unlist removes e from its list, if it is on one.
func (e *entry) unlist() {
	l := e.list
	if l == nil {
		return
	}
	if e.newer != nil {
		e.newer.older = e.older
	} else {
		l.first = e.older
	}
	if e.older != nil {
		e.older.newer = e.newer
	} else {
		l.last = e.newer
	}
	e.list = nil
	e.newer = nil
	e.older = nil
}
