package chunkcache

import (
	"container/list"
	"time"
)

// scheduler decides which download starts next. It reads no clock and does no I/O. Its methods need
// the caller's lock, except those of its link. A job passes through it in these steps:
//
//	enqueue     it waits in the queue of its class, until next returns it or dequeue cancels it
//	next        it takes a slot, memory and bandwidth
//	finish      its GET has ended, so it returns the slot and the bandwidth that it has not used
//	freeMemory  its buffer is free, which can be much later
//
// A job of class sending also needs sendWindow.leave. The caller repeats next until it returns nil:
// after each of these steps, after a change of a class or a limit, and after delay.retryAfter. It also
// reports the progress of each GET to the link (sched_link.go), which limits the bulk jobs.
//
// Jobs start in the order of their classes, which class.go explains. Each row leaves a part of the slots
// (sched_slots.go) and of the memory (sched_memory.go) to the rows above it.
//
//	                                   slots  memory
//	lookup, waiting                    all    all
//	imminent, predicted, sending       3/4    7/8
//	yielding                           3/4    7/8, and 1/4 for themselves
//	filling, ahead, deferred, warming  1/2    3/4
//
// Invariants:
//
//   - No job starts while concurrency jobs are running.
//   - No job overtakes one of a higher class, unless that class has used up a share of its own.
//   - The class of a job does not change once it has started.
//   - memory.used is the size of the jobs between next and freeMemory. Only the exceptions of
//     fitsInMemory take it beyond the limit.
type scheduler struct {
	concurrency       int
	chunkSize         int64
	backgroundAllowed bool // false until the disk can take data

	queues     [classes]list.List // of *job
	running    [classes]tally
	lastRound  time.Time // when the latest job of a fetch round started
	memory     memoryBudget
	bucket     bucket
	sendWindow sendWindow
	link       link
}

// job is the scheduler's record of one download.
type job struct {
	owner any // for the caller
	size  int64
	class class
	due   int64 // a sort key in any unit; among jobs of class ahead, the lowest starts first

	elem         *list.Element // nil unless the job is queued
	hasMemory    bool
	inSendWindow bool
}

func newScheduler(concurrency int, chunkSize, bandwidth int64, now time.Time) *scheduler {
	s := &scheduler{chunkSize: chunkSize, link: link{limit: 1}}
	s.setLimits(concurrency, bandwidth, now)
	return s
}

// setLimits applies to the jobs that have not started. bandwidth is in bytes per second, or 0.
func (s *scheduler) setLimits(concurrency int, bandwidth int64, now time.Time) {
	s.concurrency = concurrency
	s.bucket = newBucket(bandwidth, now)
}

// A delay explains why no job may start. It is zero unless the passage of time can change that.
type delay struct {
	retryAfter time.Duration
	throttled  bool // the bandwidth limit delays a job for readers
}

// next starts a job and returns it, or returns nil if no job may start.
func (s *scheduler) next(now time.Time) (*job, delay) {
	j := s.first()
	if j == nil || !s.hasSlot(j) {
		return nil, delay{}
	}
	if wait := s.waitForRound(j, now); wait > 0 {
		return nil, delay{retryAfter: wait}
	}
	if !s.fitsLink(j) || !s.fitsInMemory(j) {
		return nil, delay{}
	}

	if j.class != lookup {
		if wait := s.bucket.take(j.size, j.class.isNeeded(), now); wait > 0 {
			return nil, delay{retryAfter: wait, throttled: j.class != warming}
		}
	}

	s.start(j, now)
	return j, delay{}
}

// first returns the most urgent queued job, or nil. It skips a class that has used up its own share.
// Hundreds of readers with a low priority would otherwise stop the broker's read-ahead.
func (s *scheduler) first() *job {
	for k := range classes {
		j := s.front(k)
		switch {
		case j == nil:
		case k == sending && !s.maySend(j):
		case k == yielding && !s.hasSlot(j):
		default:
			return j
		}
	}
	return nil
}

func (s *scheduler) start(j *job, now time.Time) {
	s.dequeue(j)
	s.takeMemory(j)
	s.running[j.class].jobs++
	s.running[j.class].bytes += j.size

	if j.class.isForRound() {
		s.lastRound = now
	}
	if j.class == sending {
		s.sendWindow.enter(j)
	}
}

// finish records that the GET of j has ended. missing is the number of bytes that have not arrived.
func (s *scheduler) finish(j *job, missing int64) {
	s.running[j.class].jobs--
	s.running[j.class].bytes -= j.size
	if j.class != lookup {
		s.bucket.refund(missing)
	}
}
