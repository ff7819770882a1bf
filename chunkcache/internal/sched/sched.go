// Package sched decides which download of the chunk cache starts next. It reads no clock and does no I/O.
// A job passes through the [Scheduler] in these steps:
//
//	Enqueue     it waits in the queue of its class, until Next returns it or Dequeue cancels it
//	Next        it takes a slot, memory and bandwidth
//	Finish      its GET has ended, so it returns the slot and the bandwidth that it has not used
//	FreeMemory  its buffer is free, which can be much later
//
// A job of class Sending also needs SendWindow.Leave. The caller repeats Next until it returns nil:
// after each of these steps, after a change of a class or a limit, and after Delay.RetryAfter. It also
// reports the progress of each GET to the link (link.go), which limits the bulk jobs.
//
// Jobs start in the order of their classes, which [fetch.Class] explains. Each row leaves a part of the slots
// (slots.go) and of the memory (memory.go) to the rows above it.
//
//	                                   slots  memory
//	lookup, waiting                    all    all
//	imminent, predicted, sending       3/4    7/8
//	yielding                           3/4    7/8, and 1/4 for themselves
//	filling, ahead, deferred, warming  1/2    3/4
//
// Invariants:
//
//   - No job starts while Concurrency jobs are running.
//   - No job overtakes one of a higher class, unless that class has used up a share of its own.
//   - The class of a job does not change once it has started.
//   - Memory.used is the size of the jobs between Next and FreeMemory. Only the exceptions of
//     fitsInMemory take it beyond the limit.
package sched

import (
	"container/list"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// Scheduler has the queued and running jobs. Its methods need the caller's lock, except those of its Link.
type Scheduler struct {
	Concurrency       int
	chunkSize         int64
	BackgroundAllowed bool // false until the disk can take data

	queues     [fetch.NumClasses]list.List // of *Job
	running    [fetch.NumClasses]tally
	lastRound  time.Time // when the latest job of a fetch round started
	Memory     MemoryBudget
	Bucket     Bucket
	SendWindow SendWindow
	Link       Link
}

// Job is the scheduler's record of one download.
type Job struct {
	Owner any // for the caller
	Size  int64
	Class fetch.Class
	Due   int64 // a sort key in any unit; among jobs of class ahead, the lowest starts first

	elem         *list.Element // nil unless the job is queued
	hasMemory    bool
	inSendWindow bool
}

// New returns a scheduler without jobs. The caller must set Memory.Limit.
func New(concurrency int, chunkSize, bandwidth int64, now time.Time) *Scheduler {
	s := &Scheduler{chunkSize: chunkSize, Link: Link{limit: 1}}
	s.SetLimits(concurrency, bandwidth, now)
	return s
}

// SetLimits applies to the jobs that have not started. bandwidth is in bytes per second, or 0.
func (s *Scheduler) SetLimits(concurrency int, bandwidth int64, now time.Time) {
	s.Concurrency = concurrency
	s.Bucket = newBucket(bandwidth, now)
}

// A Delay explains why no job may start. It is zero unless the passage of time can change that.
type Delay struct {
	RetryAfter time.Duration
	Throttled  bool // the bandwidth limit delays a job for readers
}

// Next starts a job and returns it, or returns nil if no job may start.
func (s *Scheduler) Next(now time.Time) (*Job, Delay) {
	j := s.first()
	if j == nil || !s.hasSlot(j) {
		return nil, Delay{}
	}
	if wait := s.waitForRound(j, now); wait > 0 {
		return nil, Delay{RetryAfter: wait}
	}
	if !s.fitsLink(j) || !s.fitsInMemory(j) {
		return nil, Delay{}
	}

	if j.Class != fetch.Lookup {
		if wait := s.Bucket.Take(j.Size, j.Class.IsNeeded(), now); wait > 0 {
			return nil, Delay{RetryAfter: wait, Throttled: j.Class != fetch.Warming}
		}
	}

	s.start(j, now)
	return j, Delay{}
}

// first returns the most urgent queued job, or nil. It skips a class that has used up its own share.
// Hundreds of readers with a low priority would otherwise stop the broker's read-ahead.
func (s *Scheduler) first() *Job {
	for k := range fetch.NumClasses {
		j := s.front(k)
		switch {
		case j == nil:
		case k == fetch.Sending && !s.maySend(j):
		case k == fetch.Yielding && !s.hasSlot(j):
		default:
			return j
		}
	}
	return nil
}

func (s *Scheduler) start(j *Job, now time.Time) {
	s.Dequeue(j)
	s.TakeMemory(j)
	s.running[j.Class].jobs++
	s.running[j.Class].bytes += j.Size

	if j.Class.IsForRound() {
		s.lastRound = now
	}
	if j.Class == fetch.Sending {
		s.SendWindow.enter(j)
	}
}

// Finish records that the GET of j has ended. missing is the number of bytes that have not arrived.
func (s *Scheduler) Finish(j *Job, missing int64) {
	s.running[j.Class].jobs--
	s.running[j.Class].bytes -= j.Size
	if j.Class != fetch.Lookup {
		s.Bucket.refund(missing)
	}
}
