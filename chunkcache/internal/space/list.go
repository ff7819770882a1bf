package space

// List is a list of entries, the most recently used first.
type List struct {
	first, Last *Entry
}

// PushFirst adds e, which is on no list, as the most recently used entry.
func (l *List) PushFirst(e *Entry) {
	e.list = l
	e.Newer = nil
	e.older = l.first
	if l.first != nil {
		l.first.Newer = e
	} else {
		l.Last = e
	}
	l.first = e
}

// insert adds e in the order of last use. The search begins at the most recently used entry.
func (l *List) insert(e *Entry) {
	at := l.first
	for at != nil && at.Accessed > e.Accessed {
		at = at.older
	}
	switch {
	case at == nil:
		l.pushLast(e)
	case at == l.first:
		l.PushFirst(e)
	default:
		e.list = l
		e.Newer = at.Newer
		e.older = at
		at.Newer.older, at.Newer = e, e
	}
}

func (l *List) pushLast(e *Entry) {
	e.list = l
	e.Newer = l.Last
	e.older = nil
	if l.Last != nil {
		l.Last.older = e
	} else {
		l.first = e
	}
	l.Last = e
}

// unlist removes e from its list, if it is on one.
func (e *Entry) unlist() {
	l := e.list
	if l == nil {
		return
	}
	if e.Newer != nil {
		e.Newer.older = e.older
	} else {
		l.first = e.older
	}
	if e.older != nil {
		e.older.Newer = e.Newer
	} else {
		l.Last = e.Newer
	}
	e.list = nil
	e.Newer = nil
	e.older = nil
}
