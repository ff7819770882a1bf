package coldread

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
)

const (
	// headerRead is the largest read that may be of a batch header.
	headerRead = 16 << 10
	// sweepPause is how long a thread may look at no other partition before its sweep is over.
	sweepPause = time.Second
	// foreseenEach is how many places are fetched for each partition that a sweep has come to. So a guess that is wrong, because the consumer
	// has few partitions, costs little.
	foreseenEach = 8
	// maxForeseen is how many places are fetched for one sweep. That many are from its third partition on where the place is exact: then
	// little is fetched for each.
	maxForeseen = 128
	// maxSweeps is how many threads are remembered before those are forgotten whose sweep is over.
	maxSweeps = 128
)

// sweeps foresee what a broker will read for a consumer of many partitions. For one fetch it looks at a batch header in each of them, one
// after the other on one thread, and would wait for the store as many times. From the second partition on, the places where the consumer is
// likely to be in the others are fetched beside the one that the thread waits for.
type sweeps struct {
	last atomic.Int64 // when a sweep came to a partition last, in Unix nanoseconds; 0: there was none
	mu   sync.Mutex   // guards of, and what the sweeps in it have; a leaf
	of   map[uint32]*sweep
}

// sweep is what one thread reads for one fetch.
type sweep struct {
	topic  string
	seen   map[*Segment]struct{}
	at     time.Time
	found  sync.Once // has set places
	places []chunkcache.Place
	taken  int // how many of them have been asked for
}

// noteRead notes a read that may not have to wait for the store. It costs one atomic load while there is no sweep.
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

// see adds a partition to a sweep. s.mu is held.
func (s *sweeps) see(w *sweep, r Request, now time.Time) {
	if len(w.seen) < maxForeseen {
		w.seen[r.Segment] = struct{}{}
	}
	w.at = now
	s.last.Store(now.UnixNano())
}

// wait notes a read that waits for the store, and returns the sweep that it is a part of.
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

// foresee has places fetched for a read that waits, if its thread goes through the partitions of a topic.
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

// mayTake returns how many more places a sweep may ask for by now: none before it has come to a second partition.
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

// take returns the next places of a sweep, as many as it may ask for.
func (s *sweeps) take(w *sweep) []chunkcache.Place {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := max(0, min(w.left(), len(w.places)-w.taken))
	w.taken += n
	return w.places[w.taken-n : w.taken]
}
