package chunkcache

import "time"

const (
	// thrashTime is how long a dropped entry is remembered, and the period that the counters
	// cover.
	thrashTime = time.Hour
	// maxDrops is the number of drops that are remembered. Each takes about 100 bytes.
	maxDrops = 16 << 10
)

// thrash counts the bytes that are fetched again because the cache was too small to keep them.
type thrash struct {
	dropped map[chunkID]drop
	order   []chunkID // keys of dropped, as a ring; the oldest is at next
	next    int
	total   int64 // all bytes ever dropped
	absent  int64 // the sum of the bytes in dropped

	now, before thrashed // for the current and the previous half of thrashTime
	since       time.Time
}

// chunkID approximately identifies a dropped entry, by its object and the chunk of its start.
type chunkID struct{ object, chunk uint64 }

func (s *space) chunkIDOf(e *entry) chunkID {
	return chunkID{e.objectID, uint64(e.start / s.chunkSize)}
}

// drop records the drops of one chunk: the time of the last drop in Unix nanoseconds, the number of
// bytes dropped and not fetched again, and thrash.total after the last drop.
type drop struct {
	at, bytes, total int64
	span             // encloses the dropped entries; a first fetch of the chunk's other parts is no sign of thrashing
}

// thrashed counts the bytes that were fetched again, and the bytes by which the cache was too small
// to keep them.
type thrashed struct{ refetched, missing int64 }

// noteDrop records that an entry is dropped because the cache is full.
func (s *space) noteDrop(e *entry, now time.Time) {
	t := &s.thrash
	t.total += e.size
	if t.dropped == nil {
		t.dropped = map[chunkID]drop{}
	}
	p := s.chunkIDOf(e)
	last, known := t.dropped[p]
	if now.UnixNano()-last.at > int64(thrashTime) {
		t.absent -= last.bytes
		last.bytes = 0
	}
	if !known {
		if len(t.order) < maxDrops {
			t.order = append(t.order, p)
		} else {
			t.absent -= t.dropped[t.order[t.next]].bytes
			delete(t.dropped, t.order[t.next])
			t.order[t.next] = p
			t.next = (t.next + 1) % maxDrops
		}
	}
	all := span{e.start, e.end}
	if last.bytes > 0 {
		all = span{min(all.lo, last.lo), max(all.hi, last.hi)}
	}
	t.dropped[p] = drop{now.UnixNano(), last.bytes + e.length(), t.total, all}
	t.absent += e.length()
}

// noteFetch records that an entry was fetched, and returns how many of its bytes a trim has recently
// dropped.
func (s *space) noteFetch(e *entry, now time.Time) (refetched int64) {
	t := &s.thrash
	p := s.chunkIDOf(e)
	d := t.dropped[p]
	again := min(d.bytes, min(e.end, d.hi)-max(e.start, d.lo))
	if again <= 0 {
		return 0
	}

	// The cache lacked space for all that it has dropped since. It may have dropped the same bytes
	// several times, but needs space for them only once.
	missing := min(t.total-d.total+again, t.absent)
	d.bytes -= again
	t.dropped[p] = d
	t.absent -= again
	if now.UnixNano()-d.at > int64(thrashTime) {
		return 0
	}

	t.roll(now)
	t.now.refetched += again
	t.now.missing = max(t.now.missing, missing)
	return again
}

// forgetDrops forgets the drops of some objects, or of all. An operator has purged them, so a cache
// of any size would fetch them again.
func (s *space) forgetDrops(hashes []hash, all bool) {
	purged := make(map[uint64]bool, len(hashes))
	for _, h := range hashes {
		purged[shortHash(h)] = true
	}

	t := &s.thrash
	for p, d := range t.dropped {
		if all || purged[p.object] {
			t.absent -= d.bytes
			t.dropped[p] = drop{} // the key stays, because it is in t.order
		}
	}
}

// roll starts the next half of thrashTime when it is due.
func (t *thrash) roll(now time.Time) {
	switch age := now.Sub(t.since); {
	case age >= thrashTime:
		t.now = thrashed{}
		t.before = thrashed{}
		t.since = now
	case age >= thrashTime/2:
		t.now, t.before, t.since = thrashed{}, t.now, now
	}
}

// lastHour returns the totals for a period of between half and all of thrashTime.
func (t *thrash) lastHour(now time.Time) thrashed {
	t.roll(now)
	return thrashed{t.now.refetched + t.before.refetched, max(t.now.missing, t.before.missing)}
}
