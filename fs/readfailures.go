package fs

import (
	"errors"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// unavailableMaxGap is the gap between two failed reads that ends a period of unavailability.
const unavailableMaxGap = 30 * time.Second

// readFailures counts failed reads. It is safe for concurrent use.
type readFailures struct {
	mu                                    sync.Mutex // guards the fields below
	all, unavailable, unreadable, blocked failureSeries
}

type failureSeries struct {
	status.ReadSeries           // without File and Error
	err               error     // of the last failure
	node              uint64    // inode number of the last failure
	refused           time.Time // when the store last refused a read
}

// add counts a failure. Since restarts if the previous failure was at least gap ago.
func (s *failureSeries) add(n *node, err error, now time.Time, gap time.Duration) {
	if now.Sub(s.Last) >= gap {
		s.Since = now
	}
	s.Reads++
	s.Last = now
	if errors.Is(err, transport.ErrRefused) || errors.Is(err, objstore.ErrAuth) || errors.Is(err, objstore.ErrConfig) {
		s.refused = now
	} else if errors.Is(err, coldread.ErrUnavailable) && now.Sub(s.refused) < unavailableMaxGap {
		return // a timeout must not hide the refusal that probably caused it
	}
	s.err = err
	if n != nil {
		s.node = n.id
	}
}

func (r *readFailures) record(n *node, err error, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all.add(n, err, now, coldLogMaxGap)
	switch {
	case errors.Is(err, coldread.ErrDenied):
		// denied by configuration, not by a fault of the store or an object
	case errors.Is(err, coldread.ErrBusy), errors.Is(err, coldread.ErrBandwidth):
		// caused by other readers or by a setting
	case errors.Is(err, coldread.ErrUnavailable):
		r.unavailable.add(n, err, now, unavailableMaxGap)
	default:
		r.unreadable.add(n, err, now, coldLogMaxGap)
	}
}

// recordBlocked records a read whose thread waits for unreadable data.
func (r *readFailures) recordBlocked(n *node, err error, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blocked.add(n, err, now, unavailableMaxGap)
}

// noteBlockedChange records a truncation or a write whose thread waits for unreadable data.
func (f *fileSystem) noteBlockedChange(file *volume.File, err error) {
	f.readFailures.recordBlocked(f.inodes.find(file.Handle()), err, time.Now())
}

// ReadFailures returns a summary of the failed reads of evicted data.
func (s *Server) ReadFailures() status.FailedReads {
	r := &s.fs.readFailures
	r.mu.Lock()
	all := r.all
	unavailable := r.unavailable
	unreadable := r.unreadable
	blocked := r.blocked
	r.mu.Unlock()

	last := s.fs.describe(all)
	return status.FailedReads{
		Reads: last.Reads, Since: last.Since, Last: last.Last, File: last.File, Error: last.Error,
		Unavailable: s.fs.describe(unavailable), Unreadable: s.fs.describe(unreadable), Blocked: s.fs.describe(blocked),
	}
}

// describe returns a series with the path and the error of its last failure.
func (f *fileSystem) describe(s failureSeries) status.ReadSeries {
	if s.err != nil {
		s.File = f.handles.nameOf(f.inodes.get(s.node))
		s.Error = s.err.Error()
	}
	return s.ReadSeries
}
