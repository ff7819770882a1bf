package space

import (
	"cmp"
	"slices"
	"time"
)

// Touch makes e the most recently used entry.
func (s *Ledger) Touch(e *Entry, now time.Time) {
	s.clearAhead(e)
	e.Accessed = now.UnixNano()
	if l := s.listOf(e); e.hasFile && l.first != e {
		e.unlist()
		l.PushFirst(e)
	}
}

// aheadOf returns the counter of unread read-ahead bytes for e's kind of reader.
func (s *Ledger) aheadOf(e *Entry) *int64 {
	if e.Cold {
		return &s.coldAheadBytes
	}
	return &s.aheadBytes
}

// MarkAhead counts e as unread read-ahead.
func (s *Ledger) MarkAhead(e *Entry) {
	if !e.ahead {
		*s.aheadOf(e) += e.Length()
		e.ahead = true
	}
}

// clearAhead stops counting e as unread read-ahead.
func (s *Ledger) clearAhead(e *Entry) {
	if e.ahead {
		*s.aheadOf(e) -= e.Length()
		e.ahead = false
	}
}

// AheadFits reports whether n more bytes may be read ahead to the disk. Unread read-ahead may use a
// quarter of the budget. For cold readers, the limit is half of coldShare while other readers need
// space.
func (s *Ledger) AheadFits(cold bool, n int64) bool {
	limit, have := s.Budget/4, s.aheadBytes
	if cold {
		have = s.coldAheadBytes
		if s.contended() {
			limit = s.coldShare() / 2
		}
	}
	return have == 0 || have+n <= limit
}

// ExpireAhead stops counting read-ahead that is still unread after AheadGrace. The windows of readers
// that have left would otherwise prevent all read-ahead until the next trim, which drops them first.
func (s *Ledger) ExpireAhead(now time.Time) {
	graceOver := now.Add(-AheadGrace).UnixNano()
	for _, l := range []*List{&s.unread, &s.coldUnread} {
		for e := l.Last; e != nil && e.Accessed <= graceOver && *s.aheadOf(e) > 0; e = e.Newer {
			s.clearAhead(e)
		}
	}
}

// listOf returns the list for an entry with a file.
func (s *Ledger) listOf(e *Entry) *List {
	switch {
	case e.ahead && e.Cold:
		return &s.coldUnread
	case e.ahead:
		return &s.unread
	case e.Cold && e.ReadToEnd:
		return &s.coldDone
	case e.Cold:
		return &s.cold
	}
	return &s.lru
}

// UnmarkCold makes e an ordinary entry, because a reader that is not cold has read it.
func (s *Ledger) UnmarkCold(e *Entry) {
	s.clearAhead(e)
	e.Cold = false
	if e.hasFile {
		s.coldBytes -= e.Size
		e.unlist()
		s.lru.PushFirst(e)
	}
}

// Rank ends the startup. It puts the files of earlier runs behind those that have been read since.
func (s *Ledger) Rank(found []*Entry) {
	slices.SortFunc(found, func(a, b *Entry) int { return cmp.Compare(b.Accessed, a.Accessed) })
	for _, e := range found {
		if e.hasFile && e.list == nil {
			s.lru.pushLast(e)
		}
	}
	s.ranked = true
}

// EachAccess calls f for each file, with the time by which the next run should rank it.
func (s *Ledger) EachAccess(f func(e *Entry, accessed int64)) {
	for _, l := range []*List{&s.lru, &s.unread, &s.cold, &s.coldDone, &s.coldUnread} {
		for e := l.first; e != nil; e = e.older {
			at := e.Accessed
			if e.Cold {
				at -= int64(coldPenalty)
			}
			f(e, at)
		}
	}
}
