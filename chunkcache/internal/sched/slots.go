package chunkcache

import "time"

const (
	// requestMemory is about the most memory that a GET needs besides its buffer, for its connection
	// and its decoder.
	requestMemory = 1 << 20
	// fewSlots is the number of background fetches that may run however scarce memory is.
	fewSlots = 12
)

// roundPriority is how long other background fetches are delayed after a fetch for a fetch round
// has started. The limit keeps a hanging request from blocking them too.
const roundPriority = time.Second

// tally counts running jobs.
type tally struct {
	jobs  int
	bytes int64
}

// busy counts the running jobs of the selected classes.
func (s *scheduler) busy(selects func(class) bool) (sum tally) {
	for k := range classes {
		if selects(k) {
			sum.jobs += s.running[k].jobs
			sum.bytes += s.running[k].bytes
		}
	}
	return sum
}

// busyReaders returns the number of running jobs that have started for a waiting reader.
func (s *scheduler) busyReaders() int {
	return s.busy(func(k class) bool { return !k.isBackground() }).jobs
}

// hasSlot reports whether the number of running jobs allows j to start.
func (s *scheduler) hasSlot(j *job) bool {
	readers, background := s.busyReaders(), s.busy(class.isBackground).jobs
	switch {
	case readers+background >= s.concurrency:
		return false
	case j.class == yielding && readers > 0:
		fitsShare := s.running[yielding].bytes+j.size <= s.memory.forYielding()
		return fitsShare && readers+background < s.backgroundSlots()
	case j.class.isBackground():
		return s.backgroundAllowed && background < max(1, s.backgroundSlots())
	}
	return true
}

// backgroundSlots returns how many background jobs may run at a time.
func (s *scheduler) backgroundSlots() int {
	return min(s.concurrency*3/4, max(fewSlots, int(s.memory.limit/requestMemory)))
}

// bulkSlots returns how many of those may be bulk jobs.
func (s *scheduler) bulkSlots() int { return s.backgroundSlots() * 2 / 3 }

// waitForRound returns for how long j must at most wait for a fetch round, which needs the bandwidth
// and the CPU. Only bulk jobs wait.
func (s *scheduler) waitForRound(j *job, now time.Time) time.Duration {
	if !j.class.isBulk() || s.busy(class.isForRound).jobs == 0 {
		return 0
	}
	return max(0, roundPriority-now.Sub(s.lastRound))
}

// fitsLink limits the bulk jobs to their slots, and to the bytes in flight that raise the throughput.
// One may always run.
func (s *scheduler) fitsLink(j *job) bool {
	bulk := s.busy(class.isBulk)
	if !j.class.isBulk() || bulk.jobs == 0 {
		return true
	}
	return bulk.jobs < s.bulkSlots() && bulk.bytes+j.size/2 <= s.link.chunksInFlight()*s.chunkSize
}
