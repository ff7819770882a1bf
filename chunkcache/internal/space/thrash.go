package space

import (
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

const (
	// thrashTime is how long a dropped entry is remembered, and the period that the counters
	// cover.
	thrashTime = time.Hour
	// maxDrops is the number of drops that are remembered. Each takes about 100 bytes.
	maxDrops = 16 << 10
)

// Thrash counts the bytes that are fetched again because the cache was too small to keep them.
type Thrash struct {
	dropped map[chunkID]drop
	order   []chunkID // keys of dropped, as a ring; the oldest is at next
	next    int
	total   int64 // all bytes ever dropped
	absent  int64 // the sum of the bytes in dropped

	now, before Thrashed // for the current and the previous half of thrashTime
	since       time.Time
}

// chunkID approximately identifies a dropped entry, by its object and the chunk of its start.
type chunkID struct{ object, chunk uint64 }

func (s *Ledger) chunkIDOf(e *Entry) chunkID {
	return chunkID{e.ObjectID, uint64(e.Start / s.chunkSize)}
}

// drop records the drops of one chunk: the time of the last drop in Unix nanoseconds, the number of
// bytes dropped and not fetched again, and Thrash.total after the last drop.
type drop struct {
	at, bytes, total int64
	fetch.Span       // encloses the dropped entries; a first fetch of the chunk's other parts is no sign of thrashing
}

// Thrashed counts the bytes that were fetched again, and the bytes by which the cache was too small
// to keep them.
type Thrashed struct{ Refetched, Missing int64 }

// noteDrop records that an entry is dropped because the cache is full.
func (s *Ledger) noteDrop(e *Entry, now time.Time) {
	t := &s.Thrash
	t.total += e.Size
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
	all := fetch.Span{Lo: e.Start, Hi: e.End}
	if last.bytes > 0 {
		all = fetch.Span{Lo: min(all.Lo, last.Lo), Hi: max(all.Hi, last.Hi)}
	}
	t.dropped[p] = drop{now.UnixNano(), last.bytes + e.Length(), t.total, all}
	t.absent += e.Length()
}

// NoteFetch records that an entry was fetched, and returns how many of its bytes a trim has recently
// dropped.
func (s *Ledger) NoteFetch(e *Entry, now time.Time) (refetched int64) {
	t := &s.Thrash
	p := s.chunkIDOf(e)
	d := t.dropped[p]
	again := min(d.bytes, min(e.End, d.Hi)-max(e.Start, d.Lo))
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
	t.now.Refetched += again
	t.now.Missing = max(t.now.Missing, missing)
	return again
}

// ForgetDrops forgets the drops of some objects, or of all. An operator has purged them, so a cache
// of any size would fetch them again.
func (s *Ledger) ForgetDrops(hashes []fetch.Hash, all bool) {
	purged := make(map[uint64]bool, len(hashes))
	for _, h := range hashes {
		purged[fetch.ShortHash(h)] = true
	}

	t := &s.Thrash
	for p, d := range t.dropped {
		if all || purged[p.object] {
			t.absent -= d.bytes
			t.dropped[p] = drop{} // the key stays, because it is in t.order
		}
	}
}

// roll starts the next half of thrashTime when it is due.
func (t *Thrash) roll(now time.Time) {
	switch age := now.Sub(t.since); {
	case age >= thrashTime:
		t.now = Thrashed{}
		t.before = Thrashed{}
		t.since = now
	case age >= thrashTime/2:
		t.now, t.before, t.since = Thrashed{}, t.now, now
	}
}

// LastHour returns the totals for a period of between half and all of thrashTime.
func (t *Thrash) LastHour(now time.Time) Thrashed {
	t.roll(now)
	return Thrashed{t.now.Refetched + t.before.Refetched, max(t.now.Missing, t.before.Missing)}
}
