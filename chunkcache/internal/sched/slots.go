package sched

import (
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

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
func (s *Scheduler) busy(selects func(fetch.Class) bool) (sum tally) {
	for k := range fetch.NumClasses {
		if selects(k) {
			sum.jobs += s.running[k].jobs
			sum.bytes += s.running[k].bytes
		}
	}
	return sum
}

// busyReaders returns the number of running jobs that have started for a waiting reader.
func (s *Scheduler) busyReaders() int {
	return s.busy(func(k fetch.Class) bool { return !k.IsBackground() }).jobs
}

// hasSlot reports whether the number of running jobs allows j to start.
func (s *Scheduler) hasSlot(j *Job) bool {
	readers, background := s.busyReaders(), s.busy(fetch.Class.IsBackground).jobs
	switch {
	case readers+background >= s.Concurrency:
		return false
	case j.Class == fetch.Yielding && readers > 0:
		fitsShare := s.running[fetch.Yielding].bytes+j.Size <= s.Memory.forYielding()
		return fitsShare && readers+background < s.backgroundSlots()
	case j.Class.IsBackground():
		return s.BackgroundAllowed && background < max(1, s.backgroundSlots())
	}
	return true
}

// backgroundSlots returns how many background jobs may run at a time.
func (s *Scheduler) backgroundSlots() int {
	return min(s.Concurrency*3/4, max(fewSlots, int(s.Memory.Limit/requestMemory)))
}

// BulkSlots returns how many of those may be bulk jobs.
func (s *Scheduler) BulkSlots() int { return s.backgroundSlots() * 2 / 3 }

// waitForRound returns for how long j must at most wait for a fetch round, which needs the bandwidth
// and the CPU. Only bulk jobs wait.
func (s *Scheduler) waitForRound(j *Job, now time.Time) time.Duration {
	if !j.Class.IsBulk() || s.busy(fetch.Class.IsForRound).jobs == 0 {
		return 0
	}
	return max(0, roundPriority-now.Sub(s.lastRound))
}

// fitsLink limits the bulk jobs to their slots, and to the bytes in flight that raise the throughput.
// One may always run.
func (s *Scheduler) fitsLink(j *Job) bool {
	bulk := s.busy(fetch.Class.IsBulk)
	if !j.Class.IsBulk() || bulk.jobs == 0 {
		return true
	}
	return bulk.jobs < s.BulkSlots() && bulk.bytes+j.Size/2 <= s.Link.ChunksInFlight()*s.chunkSize
}
