package coldread

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
)

const (
	// headerRead is the size of the largest read that may be for a batch header.
	headerRead = 16 << 10
	// roundTimeout is the time without a read of another partition after which a fetch round is
	// over.
	sweepPause = time.Second
	// targetsPerPartition is the number of targets that are prefetched for each partition that a
	// round has visited. The limit makes a wrong prediction cheap if the consumer has only a few
	// partitions.
	foreseenEach = 8
	// maxTargets is the maximum number of targets that are prefetched for one round. If the targets
	// are exact, each needs only a small download, so the full number is allowed from the third
	// partition on.
	maxForeseen = 128
	// maxRounds is the number of tracked threads at which those whose round is over are dropped.
	maxSweeps = 128
)

// fetchRounds predicts what a broker will read for a consumer of many partitions. For one fetch,
// the broker reads a batch header in each partition, in sequence and on one thread, and would wait
// for the store each time. From the second partition on, the consumer's likely positions in the
// other partitions are prefetched while the thread waits.
type sweeps struct {
	last atomic.Int64 // the latest visit of any round, in Unix nanoseconds, or 0
	mu   sync.Mutex   // guards byThread and its rounds; a leaf lock
	of   map[uint32]*sweep
}

// fetchRound is the sequence of reads that one thread makes for one fetch.
type sweep struct {
	topic  string
	seen   map[*Segment]struct{}
	at     time.Time
	found  sync.Once // sets targets
	places []chunkcache.Place
	taken  int // the number of targets that have been requested
}

// noteRead records a read that may not have to wait for the store. It costs one atomic load while
// there is no round.
func (s *sweeps) noteRead(tid uint32, r Request, now time.Time) {
	if tid == 0 || r.Alike == nil || len(r.Buf) > headerRead || now.UnixNano()-s.last.Load() > int64(sweepPause) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.of[tid]; w != nil && w.isOf(r, now) {
		s.see(w, r, now)
	}
}

func (w *sweep) isOf(r Request, now time.Time) bool {
	return w.topic == r.Object.Label && now.Sub(w.at) <= sweepPause
}

// visit adds a partition to a round. The caller holds s.mu.
func (s *sweeps) see(w *sweep, r Request, now time.Time) {
	if len(w.seen) < maxForeseen {
		w.seen[r.Segment] = struct{}{}
	}
	w.at = now
	s.last.Store(now.UnixNano())
}

// wait records a read that waits for the store, and returns the round to which the read belongs.
func (s *sweeps) wait(tid uint32, r Request, now time.Time) *sweep {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.of[tid]
	if w == nil || !w.isOf(r, now) {
		if len(s.of) >= maxSweeps {
			maps.DeleteFunc(s.of, func(_ uint32, w *sweep) bool { return now.Sub(w.at) > sweepPause })
		}
		if s.of == nil {
			s.of = map[uint32]*sweep{}
		}
		w = &sweep{topic: r.Object.Label, seen: map[*Segment]struct{}{}}
		s.of[tid] = w
	}
	s.see(w, r, now)
	return w
}

// prefetchRound starts prefetches for a waiting read if its thread is iterating over the partitions
// of a topic.
func (p *Policy) foresee(tid uint32, r Request) {
	if p.opt.Foresee == nil || r.Alike == nil || len(r.Buf) > headerRead || !p.hasBudget(tid) {
		return
	}
	w := p.sweeps.wait(tid, r, time.Now())
	if p.sweeps.mayTake(w) == 0 {
		return
	}
	p.opt.Foresee(func() []chunkcache.Place {
		w.found.Do(func() {
			places := r.Alike(r.Off)
			p.sweeps.mu.Lock()
			defer p.sweeps.mu.Unlock()
			w.places = places
		})
		return p.sweeps.take(w)
	})
}

// mayTake returns how many more targets a round may request by now. The result is 0 until the round
// has reached a second partition.
func (s *sweeps) mayTake(w *sweep) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return w.left()
}

func (w *sweep) left() int {
	switch n := len(w.seen); {
	case n < 2:
		return 0
	case n > 2 && len(w.places) > 0 && w.places[0].Exact:
		return maxForeseen - w.taken
	default:
		return min(foreseenEach*n, maxForeseen) - w.taken
	}
}

// take returns as many of a round's next targets as the round may request.
func (s *sweeps) take(w *sweep) []chunkcache.Place {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := max(0, min(w.left(), len(w.places)-w.taken))
	w.taken += n
	return w.places[w.taken-n : w.taken]
}
