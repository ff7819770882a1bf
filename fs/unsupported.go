package fs

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/metrics"
)

// Unsupported requests fail with a specific error number. They never fail with ENOSYS, after which
// the kernel would stop sending the operation.

// Ioctl refuses all calls with ENOTTY, the usual error for a file. Programs call it to find out
// whether a file is a terminal.
func (f *fileSystem) Ioctl(_ <-chan struct{}, _ *fuse.IoctlIn, _ []byte, _ *fuse.IoctlOut, _ []byte) fuse.Status {
	defer f.recordRequest(metrics.OpIoctl, time.Now())
	return fuse.Status(unix.ENOTTY)
}

// GetLk is never sent, because the kernel handles all locks itself (EnableLocks is false).
func (f *fileSystem) GetLk(_ <-chan struct{}, _ *fuse.LkIn, _ *fuse.LkOut) fuse.Status {
	return f.unexpected()
}

// SetLk is never sent either.
func (f *fileSystem) SetLk(_ <-chan struct{}, _ *fuse.LkIn) fuse.Status { return f.unexpected() }

// SetLkw is never sent either.
func (f *fileSystem) SetLkw(_ <-chan struct{}, _ *fuse.LkIn) fuse.Status { return f.unexpected() }

// unexpected handles a request that the kernel should never send.
func (f *fileSystem) unexpected() fuse.Status {
	defer f.recordRequest(metrics.OpOther, time.Now())
	return fuse.ENOTSUP
}
