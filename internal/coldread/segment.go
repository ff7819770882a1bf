package coldread

import (
	"slices"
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
	failedSend atomic.Pointer[failure]    // the latest failed READ of a send that blocked its thread, or nil
	openedBy   atomic.Uint64              // key of the last process to open the segment for writing, or 0

	mu        sync.Mutex // guards the following fields, which are oldest first; a leaf lock
	runs      []run
	barriers  []barrier
	downloads []*download
}

// span is a range of a segment.
type span struct{ off, size int64 }

func (r Request) span() span { return span{r.Off, int64(len(r.Buf))} }

func (s span) end() int64 { return s.off + s.size }

func (s span) overlaps(other span) bool { return s.off < other.end() && other.off < s.end() }

// isHeader reports whether a direct READ has the size of a batch header of Kafka: up to its magic byte,
// or whole in one of the formats 0, 1 and 2.
func (s span) isHeader() bool {
	return s.size == shortHeader || s.size == 26 || s.size == 34 || s.size == 61
}

// failure describes a failed cold read. It is immutable.
type failure struct {
	span
	at        time.Time
	tid       uint32
	err       error
	wasRetry  bool // the read belonged to the retry of a failed send
	ofProgram bool // the failure also applies to readers other than the broker
}

// recordFailure remembers a failure. If two failures are recorded concurrently, one may be lost.
func (s *Segment) recordFailure(tid uint32, read span, err error, ofProgram bool) {
	recent := []*failure{{span: read, at: time.Now(), tid: tid, err: err, ofProgram: ofProgram}}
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
func (s *Segment) Forget() {
	s.last.Store(nil)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.downloads = slices.DeleteFunc(s.downloads, func(d *download) bool { return d.failure != nil })
}

// recentFailure returns a read that has just failed and overlaps the given one, or nil.
func (s *Segment) recentFailure(read span) *failure {
	for _, f := range s.failures() {
		if f.covers(read, time.Now()) {
			return f
		}
	}
	return nil
}

// covers reports whether f, which may be nil, is recent and overlaps a read.
func (f *failure) covers(read span, now time.Time) bool {
	return f != nil && now.Sub(f.at) <= failureTTL && f.overlaps(read)
}
