package fs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// errnoRow is an error and the number that errnoOf must return for it.
type errnoRow struct {
	name string
	err  error
	want unix.Errno
}

func errnoRows() []errnoRow {
	return []errnoRow{
		{"nothing", nil, 0},
		{"canceled", context.Canceled, unix.EINTR},
		{"deadline", context.DeadlineExceeded, unix.EIO},
		{"tier unavailable", coldread.ErrUnavailable, unix.EIO},
		{"tier quarantined", backing.ErrQuarantined, unix.EIO},
		{"tier locked", backing.ErrServed, unix.EIO},
		{"tier refused", &volume.Refused{Reason: "active"}, unix.EIO},
		{"tier without the volume", ownership.ErrNotOwner, unix.EIO},
		{"object missing", objstore.ErrNotFound, unix.EIO},
		{"object exists", objstore.ErrExists, unix.EIO},
		{"auth", objstore.ErrAuth, unix.EIO},
		{"throttled", objstore.ErrThrottled, unix.EIO},
		{"transient", objstore.ErrTransient, unix.EIO},
		{"archived", objstore.ErrArchived, unix.EIO},
		{"unsupported", objstore.ErrUnsupported, unix.EIO},
		{"short", objstore.ErrShort, unix.EIO},
		{"range", objstore.ErrRange, unix.EIO},
		{"invalid", objstore.ErrInvalid, unix.EIO},
		{"checksum", objstore.ErrChecksum, unix.EIO},
		{"settings", objstore.ErrConfig, unix.EIO},
		{"too large", objstore.ErrTooLarge, unix.EIO},
		{"outside the object", chunkcache.ErrRange, unix.EIO},
		{"bad object", objstore.ErrBadObject, unix.EIO},
		{"cache closed", chunkcache.ErrClosed, unix.EIO},
		{"invalid handle", linux.ErrInvalidHandle, unix.EIO},
		{"missing", fs.ErrNotExist, unix.ENOENT},
		{"there", fs.ErrExist, unix.EEXIST},
		{"forbidden", fs.ErrPermission, unix.EPERM},
		{"closed file", fs.ErrClosed, unix.EBADF},
		{"argument", fs.ErrInvalid, unix.EINVAL},
		{"end of file", io.ErrUnexpectedEOF, unix.EIO},
		{"anything", errors.New("anything"), unix.EIO},
		{"path error", &os.PathError{Op: "open", Path: "x", Err: unix.ENOTDIR}, unix.ENOTDIR},
		{"full disk", unix.ENOSPC, unix.ENOSPC},
		{"stale handle", unix.ESTALE, unix.ESTALE},
		{"never ENOSYS", unix.ENOSYS, unix.EOPNOTSUPP},
		{"socket", &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", unix.ECONNREFUSED)}, unix.EIO},
		{"timeout of a socket", unix.ETIMEDOUT, unix.EIO},
		{"the kernel's own", unix.Errno(512), unix.EIO},
		{"number 0", unix.Errno(0), unix.EIO},
		{"sentinel before number", fmt.Errorf("%w: %w", objstore.ErrNotFound, unix.ENOENT), unix.EIO},
		{"settings with a number", fmt.Errorf("%w: %w", objstore.ErrConfig, unix.EACCES), unix.EIO},
		{"bad object with a number", fmt.Errorf("%w: %w", objstore.ErrBadObject, unix.ENOENT), unix.EIO},
		{"not the owner, with a number", fmt.Errorf("%w: %w", ownership.ErrNotOwner, fs.ErrNotExist), unix.EIO},
		{"number before sentinel", errors.Join(unix.EACCES, objstore.ErrTransient), unix.EIO},
	}
}

// Each kind of error has its errno, also when it is wrapped.
func TestErrno(t *testing.T) {
	for _, row := range errnoRows() {
		t.Run(row.name, func(t *testing.T) {
			if got := errnoOf(row.err); got != row.want {
				t.Errorf("bare: got %v, want %v", got, row.want)
			}
			if row.err == nil {
				return
			}
			if got := errnoOf(fmt.Errorf("context: %w", row.err)); got != row.want {
				t.Errorf("wrapped: got %v, want %v", got, row.want)
			}
		})
	}
}
