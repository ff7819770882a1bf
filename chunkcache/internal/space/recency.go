package chunkcache

import (
	"cmp"
	"slices"
	"time"
)

// touch makes e the most recently used entry.
func (s *space) touch(e *entry, now time.Time) {
	s.clearAhead(e)
	e.accessed = now.UnixNano()
	if l := s.listOf(e); e.hasFile && l.first != e {
		e.unlist()
		l.pushFirst(e)
	}
}

// aheadOf returns the counter of unread read-ahead bytes for e's kind of reader.
func (s *space) aheadOf(e *entry) *int64 {
	if e.cold {
		return &s.coldAheadBytes
	}
	return &s.aheadBytes
}

// markAhead counts e as unread read-ahead.
func (s *space) markAhead(e *entry) {
	if !e.ahead {
		*s.aheadOf(e) += e.length()
		e.ahead = true
	}
}

// clearAhead stops counting e as unread read-ahead.
func (s *space) clearAhead(e *entry) {
	if e.ahead {
		*s.aheadOf(e) -= e.length()
		e.ahead = false
	}
}

// aheadFits reports whether n more bytes may be read ahead to the disk. Unread read-ahead may use a
// quarter of the budget. For cold readers, the limit is half of coldShare while other readers need
// space.
func (s *space) aheadFits(cold bool, n int64) bool {
	limit, have := s.budget/4, s.aheadBytes
	if cold {
		have = s.coldAheadBytes
		if s.contended() {
			limit = s.coldShare() / 2
		}
	}
	return have == 0 || have+n <= limit
}

// expireAhead stops counting read-ahead that is still unread after aheadGrace. The windows of readers
// that have left would otherwise prevent all read-ahead until the next trim, which drops them first.
func (s *space) expireAhead(now time.Time) {
	graceOver := now.Add(-aheadGrace).UnixNano()
	for _, l := range []*lru{&s.unread, &s.coldUnread} {
		for e := l.last; e != nil && e.accessed <= graceOver && *s.aheadOf(e) > 0; e = e.newer {
			s.clearAhead(e)
		}
	}
}

// listOf returns the list for an entry with a file.
func (s *space) listOf(e *entry) *lru {
	switch {
	case e.ahead && e.cold:
		return &s.coldUnread
	case e.ahead:
		return &s.unread
	case e.cold && e.readToEnd:
		return &s.coldDone
	case e.cold:
		return &s.cold
	}
	return &s.lru
}

// unmarkCold makes e an ordinary entry, because a reader that is not cold has read it.
func (s *space) unmarkCold(e *entry) {
	s.clearAhead(e)
	e.cold = false
	if e.hasFile {
		s.coldBytes -= e.size
		e.unlist()
		s.lru.pushFirst(e)
	}
}

// rank ends the startup. It puts the files of earlier runs behind those that have been read since.
func (s *space) rank(found []*entry) {
	slices.SortFunc(found, func(a, b *entry) int { return cmp.Compare(b.accessed, a.accessed) })
	for _, e := range found {
		if e.hasFile && e.list == nil {
			s.lru.pushLast(e)
		}
	}
	s.ranked = true
}

// eachAccess calls f for each file, with the time by which the next run should rank it.
func (s *space) eachAccess(f func(e *entry, accessed int64)) {
	for _, l := range []*lru{&s.lru, &s.unread, &s.cold, &s.coldDone, &s.coldUnread} {
		for e := l.first; e != nil; e = e.older {
			at := e.accessed
			if e.cold {
				at -= int64(coldPenalty)
			}
			f(e, at)
		}
	}
}
