package space

import "time"

// AheadGrace is the grace period for entries that were read ahead. Entries that are still unread
// after it are dropped first.
const AheadGrace = 30 * time.Second

// coldPenalty is added to the age of entries that only cold readers have read, while those entries
// exceed coldShare.
const coldPenalty = time.Hour

// low returns the low watermark of a limit.
func (s *Ledger) low(limit int64) int64 { return limit * int64(s.lowPercent) / 100 }

// Capacity returns what the cache keeps after a trim.
func (s *Ledger) Capacity() (bytes, files int64) { return s.low(s.Budget), s.low(int64(s.fileBudget)) }

// exceeds reports whether more than the given bytes or files remain after the running deletions.
func (s *Ledger) exceeds(bytes, files int64) bool {
	return s.kept() > bytes || int64(s.Files-s.unlinkingFiles) > files
}

// NeedsTrim reports whether three quarters of the way from the low watermark to a limit are used. A
// trim before Rank would only delay the next one.
func (s *Ledger) NeedsTrim() bool {
	high := func(limit int64) int64 { return limit - (limit-s.low(limit))/4 }
	return s.ranked && s.exceeds(high(s.Budget), high(int64(s.fileBudget)))
}

// Trim removes entries down to the low watermark, and returns them.
func (s *Ledger) Trim(now time.Time) []*Entry {
	bytes, files := s.Capacity()
	return s.trimTo(bytes, files, now)
}

// TrimFor is like Trim, but only makes space for one file of the given size.
func (s *Ledger) TrimFor(size int64, now time.Time) []*Entry {
	return s.trimTo(s.Budget-size, int64(s.fileBudget)-1, now)
}

// trimTo removes unpinned entries until at most the given bytes and files remain, and returns them.
func (s *Ledger) trimTo(bytes, files int64, now time.Time) (victims []*Entry) {
	over := func() bool { return s.exceeds(bytes, files) }
	take := func(e *Entry) (next *Entry) {
		next = e.Newer
		if e.Pins == 0 {
			s.noteDrop(e, now)
			s.Remove(e)
			victims = append(victims, e)
		}
		return next
	}

	// Read-ahead whose reader has not come goes first.
	graceOver := now.Add(-AheadGrace).UnixNano()
	for _, l := range []*List{&s.unread, &s.coldUnread} {
		for e := l.Last; e != nil && e.Accessed <= graceOver && over(); {
			e = take(e)
		}
	}

	// The least recently used entries follow. Cold readers lose what they have read before the rest.
	hot := s.lru.Last
	colds := [...]*Entry{s.coldDone.Last, s.cold.Last, s.coldUnread.Last}
	for over() {
		next := &hot
		for i := range colds {
			if s.coldGoesFirst(colds[i], hot) {
				next = &colds[i]
				break
			}
		}
		if *next == nil {
			break
		}
		*next = take(*next)
	}

	// Recent read-ahead goes last, because its reader is about to need it.
	for e := s.unread.Last; e != nil && over(); {
		e = take(e)
	}
	return victims
}

// coldGoesFirst reports whether cold, the oldest entry of cold readers, should be dropped before
// hot, the oldest entry of other readers. Either may be nil.
func (s *Ledger) coldGoesFirst(cold, hot *Entry) bool {
	if cold == nil || hot == nil {
		return cold != nil
	}
	age := cold.Accessed
	if s.coldBytes > s.coldShare() {
		age -= int64(coldPenalty)
	}
	return age <= hot.Accessed
}
