package coldread

import (
	"sync"
	"sync/atomic"
	"time"
)

// failureTTL is how long the error of a cold read is also returned to other reads of the same
// bytes. The kernel repeats a failed read-ahead as a second READ, which must not wait again.
const failureTTL = 500 * time.Millisecond

// maxFailures is the number of failures that are remembered for one segment.
const maxFailures = 32

// Segment is the policy's state for one segment. The zero value is ready to use, and the methods
// are safe for concurrent use.
type Segment struct {
	served     atomic.Int64               // when a waiting read last succeeded, in Unix nanoseconds
	last       atomic.Pointer[[]*failure] // the latest failed cold reads, newest first; immutable
	failedSend atomic.Pointer[failure]    // the latest failed READ of a send, or nil
	openedBy   atomic.Uint64              // key of the last process to open the segment for writing, or 0

	failedReadAhead atomic.Pointer[failure] // the latest read-ahead of a send that timed out, or nil
	emptyPages      failedReads             // the read-ahead of sends that has timed out; see resumeReadAhead
	failedFolios    failedReads             // only with large folios; these do not expire

	mu       sync.Mutex // guards the following fields; a leaf lock
	run      run
	barriers []barrier // newest first
}

// failure describes a failed cold read. It is immutable.
type failure struct {
	off, size int64
	at        time.Time
	tid       uint32
	err       error
	wasRetry  bool // the read belonged to the retry of a failed send
	ofProgram bool // the failure also applies to readers other than the broker
}

// recordFailure remembers a failure. If two failures are recorded concurrently, one may be lost.
func (s *Segment) recordFailure(tid uint32, off int64, size int, err error, ofProgram bool) {
	recent := []*failure{{off: off, size: int64(size), at: time.Now(), tid: tid, err: err, ofProgram: ofProgram}}
	for _, f := range s.failures() {
		if len(recent) < maxFailures && time.Since(f.at) <= failureTTL {
			recent = append(recent, f)
		}
	}
	s.last.Store(&recent)
}

func (s *Segment) failures() []*failure {
	if last := s.last.Load(); last != nil {
		return *last
	}
	return nil
}

// Forget discards the remembered failures, so that the next read of the segment tries the store
// again.
func (s *Segment) Forget() { s.last.Store(nil) }

// recentFailure returns a read that has just failed and overlaps the given range, or nil.
func (s *Segment) recentFailure(off int64, size int) *failure {
	for _, f := range s.failures() {
		if f.covers(off, size, time.Now()) {
			return f
		}
	}
	return nil
}

// covers reports whether f, which may be nil, is recent and overlaps a read.
func (f *failure) covers(off int64, size int, now time.Time) bool {
	return f != nil && now.Sub(f.at) <= failureTTL && off < f.off+f.size && f.off < off+int64(size)
}
