package chunkcache

import "time"

// aheadGrace is the grace period for entries that were read ahead. Entries that are still unread
// after it are dropped first.
const aheadGrace = 30 * time.Second

// coldPenalty is added to the age of entries that only cold readers have read, while those entries
// exceed coldShare.
const coldPenalty = time.Hour

// low returns the low watermark of a limit.
func (s *space) low(limit int64) int64 { return limit * int64(s.lowPercent) / 100 }

// capacity returns what the cache keeps after a trim.
func (s *space) capacity() (bytes, files int64) { return s.low(s.budget), s.low(int64(s.fileBudget)) }

// exceeds reports whether more than the given bytes or files remain after the running deletions.
func (s *space) exceeds(bytes, files int64) bool {
	return s.kept() > bytes || int64(s.files-s.unlinkingFiles) > files
}

// needsTrim reports whether three quarters of the way from the low watermark to a limit are used. A
// trim before rank would only delay the next one.
func (s *space) needsTrim() bool {
	high := func(limit int64) int64 { return limit - (limit-s.low(limit))/4 }
	return s.ranked && s.exceeds(high(s.budget), high(int64(s.fileBudget)))
}

// trim removes entries down to the low watermark, and returns them.
func (s *space) trim(now time.Time) []*entry {
	bytes, files := s.capacity()
	return s.trimTo(bytes, files, now)
}

// trimFor is like trim, but only makes space for one file of the given size.
func (s *space) trimFor(size int64, now time.Time) []*entry {
	return s.trimTo(s.budget-size, int64(s.fileBudget)-1, now)
}

// trimTo removes unpinned entries until at most the given bytes and files remain, and returns them.
func (s *space) trimTo(bytes, files int64, now time.Time) (victims []*entry) {
	over := func() bool { return s.exceeds(bytes, files) }
	take := func(e *entry) (next *entry) {
		next = e.newer
		if e.pins == 0 {
			s.noteDrop(e, now)
			s.remove(e)
			victims = append(victims, e)
		}
		return next
	}

	// Read-ahead whose reader has not come goes first.
	graceOver := now.Add(-aheadGrace).UnixNano()
	for _, l := range []*lru{&s.unread, &s.coldUnread} {
		for e := l.last; e != nil && e.accessed <= graceOver && over(); {
			e = take(e)
		}
	}

	// The least recently used entries follow. Cold readers lose what they have read before the rest.
	hot := s.lru.last
	colds := [...]*entry{s.coldDone.last, s.cold.last, s.coldUnread.last}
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
	for e := s.unread.last; e != nil && over(); {
		e = take(e)
	}
	return victims
}

// coldGoesFirst reports whether cold, the oldest entry of cold readers, should be dropped before
// hot, the oldest entry of other readers. Either may be nil.
func (s *space) coldGoesFirst(cold, hot *entry) bool {
	if cold == nil || hot == nil {
		return cold != nil
	}
	age := cold.accessed
	if s.coldBytes > s.coldShare() {
		age -= int64(coldPenalty)
	}
	return age <= hot.accessed
}
