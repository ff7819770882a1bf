package coldread

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/linux"
)

const (
	// roundTimeout is the time without a read of another partition after which a fetch round is
	// over.
	roundTimeout = time.Second
	// targetsPerPartition is the number of targets that are prefetched for each partition that a
	// round has visited. The limit makes a wrong prediction cheap if the consumer has only a few
	// partitions.
	targetsPerPartition = 8
	// maxTargets is the maximum number of targets that are requested while one read waits, so that
	// they fit into the cache's queue. It is also the limit for a whole round, until the round has
	// visited that many partitions.
	maxTargets = 128
	// maxVisits is the number of a round's partitions that are counted.
	maxVisits = 1024
	// maxReach is how many bytes of an oldest segment are prefetched at most. It covers a batch of
	// Kafka's default maximum size and the kernel's read-ahead.
	maxReach = 2 << 20
	// maxRounds is the number of tracked threads at which those whose round is over are dropped.
	maxRounds = 128
)

// fetchRounds predicts what a broker will read for a consumer of many partitions. For one fetch,
// the broker reads a batch header in each partition, in sequence and on one thread, and would wait
// for the store each time. From the second partition on, the consumer's likely positions in the
// other partitions are prefetched while the thread waits. For a consumer that starts at the oldest
// record, this begins at the first partition, because a wrong prediction is cheap.
//
// The lookup of a time is such a round too, but reads a whole batch after each header. The targets for
// a timestamp cover that batch. Those of the oldest records cover only a header, so they are requested
// again, and longer, once the thread has waited for a batch.
type fetchRounds struct {
	last     atomic.Int64 // the latest visit of any round, in Unix nanoseconds, or 0
	mu       sync.Mutex   // guards byThread and its rounds; a leaf lock
	byThread map[uint32]*fetchRound
}

// fetchRound is the sequence of reads that one thread makes for one fetch.
type fetchRound struct {
	topic   string
	seen    map[linux.Handle]struct{} // the partitions that the round has visited
	current linux.Handle              // the last of them
	at      time.Time
	// The predictions are separate, because the thread may serve consumers at both positions.
	oldest, byTime prediction
}

// prediction is the targets of a round for one position in the topic.
type prediction struct {
	found   sync.Once // sets targets
	targets []chunkcache.PrefetchTarget
	taken   int   // the number of targets that have been requested
	reach   int64 // the end of the farthest READ of a batch that has waited, or 0
}

// noteRead records a header read that may not have to wait for the store. It costs one atomic load while
// there is no round.
func (s *fetchRounds) noteRead(tid uint32, r Request, now time.Time) {
	if tid == 0 || r.Predict == nil || now.UnixNano()-s.last.Load() > int64(roundTimeout) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	round := s.byThread[tid]
	switch {
	case round == nil || !round.includes(r, now):
	case round.returnsTo(r.Partition):
		delete(s.byThread, tid)
	default:
		s.visit(round, r, now)
	}
}

func (w *fetchRound) includes(r Request, now time.Time) bool {
	return w.topic == r.Object.Label && now.Sub(w.at) <= roundTimeout
}

// returnsTo reports whether a read is in a partition that the round has already left. The thread has
// then begun another request, such as the lookup of a second time, which needs its own predictions.
func (w *fetchRound) returnsTo(partition linux.Handle) bool {
	_, isSeen := w.seen[partition]
	return isSeen && partition != w.current
}

// visit adds a partition to a round. The caller holds s.mu.
func (s *fetchRounds) visit(round *fetchRound, r Request, now time.Time) {
	if len(round.seen) < maxVisits {
		round.seen[r.Partition] = struct{}{}
	}
	round.current = r.Partition
	round.at = now
	s.last.Store(now.UnixNano())
}

// wait records a read that waits for the store, and returns the round to which the read belongs
// and the number of partitions that the round has visited.
func (s *fetchRounds) wait(tid uint32, r Request, now time.Time) (_ *fetchRound, visited int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	round := s.byThread[tid]
	if round == nil || !round.includes(r, now) || round.returnsTo(r.Partition) {
		if len(s.byThread) >= maxRounds {
			maps.DeleteFunc(s.byThread, func(_ uint32, round *fetchRound) bool {
				return now.Sub(round.at) > roundTimeout
			})
		}
		if s.byThread == nil {
			s.byThread = map[uint32]*fetchRound{}
		}
		round = &fetchRound{topic: r.Object.Label, seen: map[linux.Handle]struct{}{}}
		s.byThread[tid] = round
	}
	s.visit(round, r, now)
	return round, len(round.seen)
}

// prefetchRound starts prefetches for a waiting read if its thread is iterating over the partitions
// of a topic, or probably will be. isLookup is set if the read is for a client's request.
func (p *Policy) prefetchRound(tid uint32, r Request, isLookup bool) {
	if p.opt.PrefetchTargets == nil || r.Predict == nil || tid == 0 {
		return
	}

	end := r.Off + int64(len(r.Buf))
	isHeader := p.mayBeHeader(r)
	isOldestBatch := !isHeader && isLookup && end <= maxReach && r.IsOldest(0)
	isPredictable := isHeader || isOldestBatch
	if !isPredictable || !p.readsForFetches(tid) {
		return
	}

	round, visited := p.rounds.wait(tid, r, time.Now())
	isOldestHeader := isHeader && r.IsOldest(r.Off)
	startsEarly := isOldestHeader && isLookup
	if visited < 2 && !startsEarly {
		return
	}

	predicted, off := &round.byTime, r.Off
	if isOldestHeader || isOldestBatch {
		predicted, off = &round.oldest, 0
	}
	if isOldestBatch {
		p.rounds.extend(predicted, end)
	}

	p.opt.PrefetchTargets(func() []chunkcache.PrefetchTarget {
		predicted.found.Do(func() { predicted.targets = r.Predict(off) })
		return p.rounds.take(predicted, visited)
	})
}

// extend records that a thread has waited for the first end bytes of a segment. If the targets were
// shorter, they are requested again.
func (s *fetchRounds) extend(p *prediction, end int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.reach < end {
		p.reach = end
		p.taken = 0
	}
}

// take returns as many of the next targets as a round may request that has visited some partitions.
func (s *fetchRounds) take(p *prediction, visited int) []chunkcache.PrefetchTarget {
	s.mu.Lock()
	defer s.mu.Unlock()

	end := min(p.limit(visited), p.taken+maxTargets, len(p.targets))
	if end <= p.taken {
		return nil
	}
	targets := slices.Clone(p.targets[p.taken:end])
	p.taken = end

	if p.reach > 0 {
		for i := range targets {
			targets[i].Length = p.reach
			targets[i].Claim = nil // the prefetch of the header has already claimed the target
		}
	}
	return targets
}

// limit returns how many targets a round may request in total once it has visited some partitions.
func (p *prediction) limit(visited int) int {
	onlyHeaders := len(p.targets) > 0 && p.targets[0].Exact && p.reach == 0
	switch {
	case visited >= maxTargets:
		return targetsPerPartition * visited
	case onlyHeaders: // these downloads are small
		return maxTargets * min(visited, 2)
	}
	return min(targetsPerPartition*visited, maxTargets)
}
