package coldread

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
)

const (
	// roundTimeout is the time without a read of another partition after which a fetch round is
	// over.
	roundTimeout = time.Second
	// targetsPerPartition is the number of targets that are prefetched for each partition that a
	// round has visited. The limit makes a wrong prediction cheap if the consumer has only a few
	// partitions.
	targetsPerPartition = 8
	// maxTargets is the maximum number of targets that are prefetched for one round. If the targets
	// are exact, each needs only a small download, so the full number is allowed at once.
	maxTargets = 128
	// maxRounds is the number of tracked threads at which those whose round is over are dropped.
	maxRounds = 128
)

// fetchRounds predicts what a broker will read for a consumer of many partitions. For one fetch,
// the broker reads a batch header in each partition, in sequence and on one thread, and would wait
// for the store each time. From the second partition on, the consumer's likely positions in the
// other partitions are prefetched while the thread waits. For a consumer that starts at the oldest
// record, this begins at the first partition, because a wrong prediction is cheap.
type fetchRounds struct {
	last     atomic.Int64 // the latest visit of any round, in Unix nanoseconds, or 0
	mu       sync.Mutex   // guards byThread and its rounds; a leaf lock
	byThread map[uint32]*fetchRound
}

// fetchRound is the sequence of reads that one thread makes for one fetch.
type fetchRound struct {
	topic   string
	seen    map[*Segment]struct{}
	at      time.Time
	found   sync.Once // sets targets
	targets []chunkcache.PrefetchTarget
	taken   int // the number of targets that have been requested
}

// noteRead records a header read that may not have to wait for the store. It costs one atomic load while
// there is no round.
func (s *fetchRounds) noteRead(tid uint32, r Request, now time.Time) {
	if tid == 0 || r.Predict == nil || now.UnixNano()-s.last.Load() > int64(roundTimeout) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if round := s.byThread[tid]; round != nil && round.includes(r, now) {
		s.visit(round, r, now)
	}
}

func (w *fetchRound) includes(r Request, now time.Time) bool {
	return w.topic == r.Object.Label && now.Sub(w.at) <= roundTimeout
}

// visit adds a partition to a round. The caller holds s.mu.
func (s *fetchRounds) visit(round *fetchRound, r Request, now time.Time) {
	if len(round.seen) < maxTargets {
		round.seen[r.Segment] = struct{}{}
	}
	round.at = now
	s.last.Store(now.UnixNano())
}

// wait records a read that waits for the store, and returns the round to which the read belongs.
func (s *fetchRounds) wait(tid uint32, r Request, now time.Time) *fetchRound {
	s.mu.Lock()
	defer s.mu.Unlock()
	round := s.byThread[tid]
	if round == nil || !round.includes(r, now) {
		if len(s.byThread) >= maxRounds {
			maps.DeleteFunc(s.byThread, func(_ uint32, round *fetchRound) bool {
				return now.Sub(round.at) > roundTimeout
			})
		}
		if s.byThread == nil {
			s.byThread = map[uint32]*fetchRound{}
		}
		round = &fetchRound{topic: r.Object.Label, seen: map[*Segment]struct{}{}}
		s.byThread[tid] = round
	}
	s.visit(round, r, now)
	return round
}

// prefetchRound starts prefetches for a waiting read if its thread is iterating over the partitions
// of a topic, or probably will be. isLookup is set if the read is for a client's fetch.
func (p *Policy) prefetchRound(tid uint32, r Request, isLookup bool) {
	if p.opt.PrefetchTargets == nil || r.Predict == nil || !p.mayBeHeader(r) || tid == 0 || !p.readsForFetches(tid) {
		return
	}
	round := p.rounds.wait(tid, r, time.Now())
	if p.rounds.mayTake(round) == 0 {
		// These targets do not become the round's, because the thread's next read may be for a
		// consumer at another position.
		if isLookup && r.IsOldest(r.Off) {
			p.opt.PrefetchTargets(func() []chunkcache.PrefetchTarget {
				targets := r.Predict(r.Off)
				return targets[:min(len(targets), maxTargets)]
			})
		}
		return
	}
	p.opt.PrefetchTargets(func() []chunkcache.PrefetchTarget {
		round.found.Do(func() {
			targets := r.Predict(r.Off)
			p.rounds.mu.Lock()
			defer p.rounds.mu.Unlock()
			round.targets = targets
		})
		return p.rounds.take(round)
	})
}

// mayTake returns how many more targets a round may request by now. The result is 0 until the round
// has reached a second partition.
func (s *fetchRounds) mayTake(round *fetchRound) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return round.left()
}

func (w *fetchRound) left() int {
	switch n := len(w.seen); {
	case n < 2:
		return 0
	case len(w.targets) > 0 && w.targets[0].Exact:
		return maxTargets - w.taken
	default:
		return min(targetsPerPartition*n, maxTargets) - w.taken
	}
}

// take returns as many of a round's next targets as the round may request.
func (s *fetchRounds) take(round *fetchRound) []chunkcache.PrefetchTarget {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := max(0, min(round.left(), len(round.targets)-round.taken))
	round.taken += n
	return round.targets[round.taken-n : round.taken]
}
