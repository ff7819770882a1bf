package fs

import (
	"errors"
	"fmt"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A mount whose session table has version 1 has no request slots, so the requests that a dead
// daemon had read are not saved. Such a mount can be taken over if the kernel can resend unanswered
// requests (Linux 6.9 and later), or if no request was left unanswered, as before an upgrade on an
// older kernel. After the takeover, it behaves like any other mount.
//
// The same applies to a program that sets [Options].Table but no Keeper, because the requests are
// not saved in that case either.

// losesWrites reports whether the WRITEs that a dead daemon had read would be lost. request is the
// kernel's INIT request.
func losesWrites(opt Options, request []byte) bool {
	return !opt.keepsRequests() && (opt.NoResend || offered(request)&fuse.CAP_HAS_RESEND == 0)
}

// inheritV1 takes over a mount whose requests were not saved, and saves them from now on.
func (s *Server) inheritV1(opt Options) error {
	if err := unix.SetNonblock(s.device.fd, false); err != nil { // the previous daemon may have used poll(2)
		return fmt.Errorf("/dev/fuse: %w", err)
	}
	switch {
	case s.canResend():
		if status := s.device.notify(notification(notifyResend, 0)); !status.Ok() {
			return fmt.Errorf("ask the kernel to resend unanswered requests: %w", errors.Join(ErrCannotTakeOver, unix.Errno(status)))
		}
	case !opt.Drained:
		return fmt.Errorf("%w: the previous daemon's version does not save unanswered requests, and this kernel cannot resend them", ErrCannotTakeOver)
	}
	return s.keepRequests(opt)
}

// notifyResend is the code of the notification that makes the kernel resend all unanswered
// requests, with replayedBit set in their ids.
const notifyResend = 7

func (s *Server) canResend() bool { return s.features&fuse.CAP_HAS_RESEND != 0 }
