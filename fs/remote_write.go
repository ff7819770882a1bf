package fs

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
)

// A change to a remote segment has to wait for the segment's rehydration, and must not block other
// callers meanwhile. However, the kernel holds locks while it waits for the reply to a WRITE: the
// inode's lock if write(2) sent the request, and the pages' locks if write-back did. Any process
// that removes, closes or syncs the file then waits too, and no signal can interrupt it.
//
// With the write-back cache, the kernel needs a file's mode before each write(2). If it has no
// valid attributes, it sends a GETATTR with the file's handle, and holds no lock while it waits.
// tierfs therefore never lets the kernel cache the attributes of a remote file that is open for
// writing, and rehydrates the segment during that GETATTR, before the kernel accepts new data. A
// read needs only the size, and causes such a GETATTR only if the attributes are an hour old. The
// thread's current system call distinguishes the two cases. leases.go describes the one exception.
//
// All other changes block other callers for at most changeTimeout. The exception is a write-back
// into a remote file, which comes from a mapping or contains data that the kernel accepted before
// the eviction. It waits for as long as data arrives from the store, and then for one to two times
// writebackTimeout.
const (
	// changeTimeout is how long one call of ftruncate(2), fallocate(2), or write(2) without the
	// write-back cache may wait. The call then fails with EINTR, and programs retry it. Other
	// callers get the lock in between, and the rehydration continues.
	changeTimeout = 3 * time.Second
	// changeRetryTimeout replaces changeTimeout once the rehydration has run for that long. A
	// caller that waits for the lock can miss it once if the retry reacquires it immediately, so
	// the second wait is short.
	changeRetryTimeout = 250 * time.Millisecond
	// writebackTimeout is the interval at which a write-back into a remote file checks whether the
	// rehydration has progressed. Without progress, the WRITE fails 2 to 4 minutes after the last
	// data arrived, or after 4 minutes if none arrived. The timeout is long because the kernel
	// never retries the WRITE. Its data is lost, and the next fsync or close of the file fails.
	writebackTimeout = 2 * time.Minute
	// maxLostBackoff is the longest time between two attempts to rehydrate a lost object. The status
	// reports the waiting thread only for ten seconds after an attempt.
	maxLostBackoff = 5 * time.Second
)

// remoteWrites makes the requests that change a file wait for its rehydration, and applies these
// timeouts. No other lock is acquired while mu is held.
type remoteWrites struct {
	conn             *connection
	cold             *coldread.Policy
	noteBlocked      func(*volume.File, error) // reports a request that waits for a lost object
	writebackTimeout time.Duration             // see the constant writebackTimeout
	running          sync.WaitGroup

	mu     sync.Mutex
	closed bool                          // guarded by mu
	byFile map[*volume.File]*rehydration // guarded by mu; rehydrations that requests can still join
}

// changeRequest is like requestOf, for a change whose caller is waiting.
func (w *remoteWrites) changeRequest(interrupted <-chan struct{}, in *fuse.InHeader) *request {
	r := w.conn.requestOf(interrupted, in)
	r.timeout = changeTimeout
	r.interruptible = true
	return r
}

// writeRequest is like changeRequest, for a WRITE, which has no waiting caller if it is a
// write-back.
func (w *remoteWrites) writeRequest(interrupted <-chan struct{}, in *fuse.WriteIn) *request {
	if in.WriteFlags&fuse.WRITE_CACHE == 0 {
		r := w.changeRequest(interrupted, &in.InHeader)
		r.direct = isDirect(in.Flags)
		return r
	}
	r := w.conn.requestOf(interrupted, &in.InHeader)
	r.writeback = true
	return r
}

// waitTimeout returns how long a request may wait for a rehydration that has already run for the
// given time.
func (w *remoteWrites) waitTimeout(r *request, since time.Duration) time.Duration {
	switch {
	case r.writeback:
		return w.writebackTimeout
	case r.timeout > 0:
		return max(r.timeout-since, changeRetryTimeout)
	}
	return math.MaxInt64
}

// forCaller returns the error to report to the kernel. A timeout becomes EINTR, so that the program
// retries the call. A write-back is never retried, so its timeout becomes an EIO whose message
// describes the data loss.
func (w *remoteWrites) forCaller(r *request, err error) error {
	switch {
	case errors.Is(err, errWaitTimeout) && r.writeback:
		return fmt.Errorf("write-back to a remote segment failed and the written data is lost, because the store sent no data of the segment for %v: %w", w.writebackTimeout, unix.EIO)
	case errors.Is(err, errWaitTimeout) || (err != nil && errors.Is(r.Err(), context.DeadlineExceeded)):
		return unix.EINTR
	}
	return err
}

// needsRehydration reports whether a file in state s must be rehydrated before its data is changed.
func needsRehydration(s volume.State) bool {
	return s == volume.Evicting || s == volume.Remote || s == volume.Rehydrating
}

// rehydrate waits until a file is local or the request times out. The rehydration continues after a
// timeout. Kafka's requests also wait for a lost object.
func (w *remoteWrites) rehydrate(req *request, file *volume.File) error {
	for attempt := 0; needsRehydration(file.State()); attempt++ {
		err := w.join(req, file)
		isLost := coldread.IsFinal(err) || objstore.IsDamaged(err)
		if !isLost || req.writeback || !w.cold.ChangeMustWait(req.pid) {
			return err
		}

		w.noteBlocked(file, err)
		if !clock.Sleep(req, clock.Backoff(time.Second, maxLostBackoff, attempt)) {
			return req.Err()
		}
	}
	return nil
}

// rehydrateForWrite is like rehydrate, for a WRITE. A write-back keeps waiting for as long as data
// arrives from the store.
func (w *remoteWrites) rehydrateForWrite(req *request, o *openFile) error {
	for before := int64(-1); ; {
		err := w.rehydrate(req, o.node.file)
		if !req.writeback || !errors.Is(err, errWaitTimeout) {
			return err
		}
		var st unix.Stat_t
		if statErr := unix.Fstat(o.fd, &st); statErr != nil || st.Blocks <= before {
			return err
		}
		before = st.Blocks
	}
}

// mutate calls [volume.File.Mutate] for a request. It first rehydrates the file if the change needs
// the file's data.
func (w *remoteWrites) mutate(req *request, file *volume.File, m volume.Mutation) (done func(), err error) {
	if m.Kind != volume.Attr && (m.Kind != volume.Truncate || m.Size != 0) {
		if err := w.rehydrate(req, file); err != nil {
			return nil, err
		}
	}
	return file.Mutate(req, m)
}
