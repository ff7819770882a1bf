package space

import "time"

// A cold reader is far behind or reads everything once, and must not displace the data of other readers.
// An entry that only cold readers have read therefore counts as older than it is. Two chunks for each
// cold reader are exempt, because it would otherwise fetch everything twice.

// backfillTimeout is the time without a read after which a cold reader counts as stopped.
const backfillTimeout = time.Minute

// Backfills maps each object that cold readers are reading to the time of their last read, in Unix
// nanoseconds. Reads of entries that other readers also use do not count. A key is the caller's pointer
// to the object, and is only compared.
type Backfills map[any]int64

// Note records a cold read of an object.
func (b Backfills) Note(obj any, now time.Time) { b[obj] = now.UnixNano() }

// End records that a reader has reached the end of an object.
func (b Backfills) End(obj any) { delete(b, obj) }

// Prune removes the readers that have stopped.
func (b Backfills) Prune(now time.Time) {
	stopped := now.Add(-backfillTimeout).UnixNano()
	for obj, last := range b {
		if last < stopped {
			delete(b, obj)
		}
	}
}

// coldNeed returns how many bytes the cold readers need so that nothing is fetched twice. Each
// needs its current chunk and the next one.
func (s *Ledger) coldNeed() int64 { return int64(len(s.Backfills)) * 2 * s.chunkSize }

// coldShare returns how many bytes of cold readers' data are kept as long as other data. The result
// is coldNeed, but at least a sixteenth of the budget and at most maxColdShare.
func (s *Ledger) coldShare() int64 {
	return min(max(s.coldNeed(), s.Budget/16), s.maxColdShare())
}

// maxColdShare returns the upper limit of coldShare, which is a quarter of the budget, or the whole
// budget while no other reader needs space.
func (s *Ledger) maxColdShare() int64 {
	if s.contended() {
		return s.Budget / 4
	}
	return s.Budget
}

// contended reports whether cold readers take space from other readers, that is, whether other
// readers use the cache and it is nearly full.
func (s *Ledger) contended() bool {
	return s.lru.first != nil && s.kept() > s.low(s.Budget)
}

// TooManyCold reports whether the cache is too small for all cold readers. In that case only the
// ranges that they request are fetched, and not the rest of the chunk.
func (s *Ledger) TooManyCold() bool { return s.coldNeed() > s.maxColdShare() }
