package fs

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/alert"
)

// sentinels are checked before error numbers, because a store error may wrap the error number of a
// socket or a remote disk, which would mislead the broker.
var sentinels = []struct {
	err   error
	errno unix.Errno
}{
	{context.Canceled, unix.EINTR}, // the caller is being killed, or the mount is ending
	{context.DeadlineExceeded, unix.EIO},

	{coldread.ErrUnavailable, unix.EIO},
	{backing.ErrQuarantined, unix.EIO},
	{coldread.ErrDenied, unix.EIO},
	{ownership.ErrNotOwner, unix.EIO},
	{backing.ErrServed, unix.EIO},

	{objstore.ErrBadObject, unix.EIO},
	{chunkcache.ErrRange, unix.EIO},
	{chunkcache.ErrClosed, unix.EIO},

	{objstore.ErrNotFound, unix.EIO}, // the segment is lost; ENOENT would mean that the file does not exist
	{objstore.ErrExists, unix.EIO},
	{objstore.ErrAuth, unix.EIO},
	{objstore.ErrThrottled, unix.EIO},
	{objstore.ErrTransient, unix.EIO},
	{objstore.ErrArchived, unix.EIO},
	{objstore.ErrUnsupported, unix.EIO},
	{objstore.ErrShort, unix.EIO},
	{objstore.ErrRange, unix.EIO},
	{objstore.ErrInvalid, unix.EIO},
	{objstore.ErrChecksum, unix.EIO},
	{objstore.ErrConfig, unix.EIO}, // may wrap a disk error of a directory store
	{objstore.ErrTooLarge, unix.EIO},
}

// stdlibErrors maps the standard library's errors, for error chains that contain no error number.
var stdlibErrors = []struct {
	err   error
	errno unix.Errno
}{
	{fs.ErrNotExist, unix.ENOENT},
	{fs.ErrExist, unix.EEXIST},
	{fs.ErrPermission, unix.EPERM},
	{fs.ErrInvalid, unix.EINVAL},
	{fs.ErrClosed, unix.EBADF},
}

// allowedErrnos are the error numbers that a system call on a file may return. All other numbers
// become EIO. That includes socket errors, and the kernel's internal numbers above 511, for which
// the kernel would reject the reply.
var allowedErrnos = map[unix.Errno]bool{
	unix.EPERM: true, unix.ENOENT: true, unix.EINTR: true, unix.EIO: true, unix.ENXIO: true,
	unix.E2BIG: true, unix.EBADF: true, unix.EAGAIN: true, unix.ENOMEM: true, unix.EACCES: true,
	unix.EBUSY: true, unix.EEXIST: true, unix.EXDEV: true, unix.ENODEV: true, unix.ENOTDIR: true,
	unix.EISDIR: true, unix.EINVAL: true, unix.ENFILE: true, unix.EMFILE: true, unix.ENOTTY: true,
	unix.ETXTBSY: true, unix.EFBIG: true, unix.ENOSPC: true, unix.ESPIPE: true, unix.EROFS: true,
	unix.EMLINK: true, unix.ERANGE: true, unix.EDEADLK: true, unix.ENAMETOOLONG: true,
	unix.ENOTEMPTY: true, unix.ELOOP: true, unix.ENODATA: true, unix.EOVERFLOW: true,
	unix.EILSEQ: true, unix.EOPNOTSUPP: true, unix.EDQUOT: true, unix.ESTALE: true, unix.EUCLEAN: true,
}

// errnoOf returns the error number for err, or 0 for nil. It is the only place in this package that
// maps errors to numbers.
func errnoOf(err error) unix.Errno {
	if err == nil {
		return 0
	}
	for _, s := range sentinels {
		if errors.Is(err, s.err) {
			return s.errno
		}
	}
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		switch {
		case errno == unix.ENOSYS: // ENOSYS would make the kernel stop sending this operation
			return unix.EOPNOTSUPP
		case allowedErrnos[errno]:
			return errno
		}
		return unix.EIO
	}
	for _, p := range stdlibErrors {
		if errors.Is(err, p.err) {
			return p.errno
		}
	}
	return unix.EIO
}

// status returns the FUSE status for err. It logs errors that become EIO, because the caller sees
// only the number.
func (f *fileSystem) status(op string, n *node, err error) fuse.Status {
	errno := errnoOf(err)
	switch errno {
	case unix.EIO:
		f.logFailure(op, n, err)
	case unix.EMFILE:
		f.fdLimitLog.Do(func() {
			var limit unix.Rlimit
			_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)
			f.log.Error("requests are failing because tierfs has reached its open file limit; raise LimitNOFILE in its unit (or ulimit -n) and mount again", "limit", limit.Cur, "op", op, "err", err, alert.Event())
		})
	case unix.ENFILE:
		f.fdLimitLog.Do(func() {
			f.log.Error("requests are failing because the system has reached its open file limit; raise the sysctl fs.file-max", "op", op, "err", err, alert.Event())
		})
	}
	return fuse.Status(errno)
}

// changeStatus is like status, for a change to a file that the caller has open. That file exists,
// so ENOENT can only refer to one of tierfs's own files, and becomes EIO.
func (f *fileSystem) changeStatus(op string, n *node, err error) fuse.Status {
	if errnoOf(err) == unix.ENOENT {
		f.logFailure(op, n, err)
		return fuse.EIO
	}
	return f.status(op, n, err)
}

// coldStatus is like status, for a read from the store. It returns EINTR if the caller is being
// killed, and EIO otherwise.
func (f *fileSystem) coldStatus(r coldRead, err error) fuse.Status {
	if errnoOf(err) == unix.EINTR {
		return fuse.EINTR
	}
	if errors.Is(err, coldread.ErrReadAhead) {
		return fuse.EIO // not counted as a failure, because the broker does not see it
	}
	if errors.Is(err, coldread.ErrSendDeferred) {
		f.metrics.DeferredSend()
		return fuse.EIO // not counted as a failure, because the consumer only reconnects
	}
	f.noteFailure(r, err)
	return fuse.EIO
}

// noteFailure reports the error of a cold read in the status and in the log.
func (f *fileSystem) noteFailure(r coldRead, err error) {
	now := time.Now()
	f.readFailures.record(r.node, err, now)
	if !f.cold.failed(r, err, now) {
		f.logFailure("read", r.node, err)
	}
}

// noteWaiting is like noteFailure, for a read that does not fail. Such a read is repeated hundreds of times
// a second, so only some attempts count. blocks is set if the thread waits for the reply.
func (f *fileSystem) noteWaiting(r coldRead, err error, blocks bool) {
	switch {
	case errors.Is(err, coldread.ErrLate), errors.Is(err, coldread.ErrSendDeferred):
	case blocks && !errors.Is(err, coldread.ErrUnavailable):
		f.readFailures.recordBlocked(r.node, err, time.Now())
		f.noteFailure(r, err)
	default:
		f.waitingLog.Do(func() { f.noteFailure(r, err) })
	}
}

func (f *fileSystem) logFailure(op string, n *node, err error) {
	limit := f.failureLog
	if errors.Is(err, objstore.ErrBadObject) {
		limit = f.damageLog
	}
	limit.Do(func() {
		f.log.Warn("request failed", "op", op, "file", f.handles.nameOf(n), "err", err)
	})
}
