package fs

import (
	"context"
	"errors"
	"fmt"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// The first released version did not keep the requests that it had read. Its mounts can be taken over if the kernel sends what was not answered again
// (Linux 6.9 and later), or if nothing was left unanswered, as before an upgrade on an older kernel. From then on such a mount is like all others.
//
// Mounts of programs that set [Options].Table and no Keeper are the same: nobody keeps the requests.

// losesWrites reports whether the WRITEs that a dead daemon had read would be lost. request is the INIT of the kernel.
func losesWrites(opt Options, request []byte) bool {
	return !opt.keepsRequests() && (opt.NoResend || offered(request)&fuse.CAP_HAS_RESEND == 0)
}

// inheritReleased takes over a mount whose requests nobody has kept, and keeps them from now on.
func (s *Server) inheritReleased(opt Options) error {
	if err := unix.SetNonblock(s.device.fd, false); err != nil { // that version waited in poll(2) on old kernels
		return fmt.Errorf("/dev/fuse: %w", err)
	}
	switch {
	case s.Resend():
		if status := s.device.notify(notification(notifyResend, 0)); !status.Ok() {
			return fmt.Errorf("ask the kernel to resend unanswered requests: %w", errors.Join(ErrCannotTakeOver, unix.Errno(status)))
		}
	case !opt.Drained:
		return fmt.Errorf("%w: the previous daemon's version does not save unanswered requests, and this kernel cannot resend them", ErrCannotTakeOver)
	}
	return s.keepRequests(opt)
}

// notifyResend is the code of the notification that makes the kernel send all unanswered requests again, with repeatedBit set in their numbers.
const notifyResend = 7

// Resend reports whether the kernel can send unanswered requests again. No daemon needs that any more.
//
// Deprecated: a mount with a [Keeper] can be taken over without it.
func (s *Server) Resend() bool { return s.features&fuse.CAP_HAS_RESEND != 0 }

// Drain returns at once.
//
// Deprecated: the next daemon answers what this one has not answered.
func (s *Server) Drain(context.Context) error { return nil }

// Continue does nothing.
//
// Deprecated: it undid Drain.
func (s *Server) Continue() {}
