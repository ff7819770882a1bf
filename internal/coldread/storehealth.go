package coldread

import (
	"sync"
	"time"
)

// unavailableAfter is how long the store may serve none of the waiting reads before it counts as
// unavailable.
const unavailableAfter = 2 * time.Second

// storeHealth distinguishes a slow store from an unavailable one by the outcome of cold reads.
//
// Failing a read early is harmful if the consumer mistakes the error for the end of the data. But
// if all reads wait for an unavailable store, they occupy the threads that producers need. Reads
// without a slot therefore keep waiting only while other reads are being served.
type storeHealth struct {
	mu     sync.Mutex // guards the following fields; a leaf lock
	reads  int        // the number of waiting reads
	since  time.Time  // when a read was last served, or the first one began to wait
	failed bool       // the last read that ended was not served
}

// beginRead records that a read begins to wait. The caller must call done when the read ends.
func (s *storeHealth) beginRead(now time.Time) (done func(served bool, now time.Time)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reads == 0 && !s.failed {
		s.since = now
	}
	s.reads++
	return func(served bool, now time.Time) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reads--
		if s.failed = !served; served {
			s.since = now
		}
	}
}

// responsive reports whether the store has served a read recently, or has not yet had the time to
// do so.
func (s *storeHealth) responsive(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Sub(s.since) < unavailableAfter
}
