package fs

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/session"
	"github.com/tierfs/tierfs/mountinfo"
)

// TakeOver serves a mount that another daemon served before, and from which opt.Fuse, opt.Table and opt.Keeper come. No thread of that daemon may run
// any more: its late writes could overwrite newer bytes. Writeback and FsName are those with which the mount was made, whatever opt says.
//
// When TakeOver returns, requests are answered, also those that the last daemon had read and not answered. If it fails, with ErrCannotTakeOver or
// another error, nothing has changed for the kernel, and opt.Fuse is still the caller's.
func TakeOver(ctx context.Context, opt Options) (*Server, error) {
	if opt.Table == nil || opt.Fuse <= 0 {
		return nil, fmt.Errorf("%w: the previous daemon left no FUSE session", ErrCannotTakeOver)
	}
	request, reply := opt.Table.Init()
	if err := initKept(request, reply); err != nil {
		return nil, err
	}
	opt.asNegotiated(reply)
	s, err := newServer(ctx, &opt)
	if err != nil {
		return nil, err
	}
	s.features = negotiated(reply)
	s.name, opt.FsName = opt.Table.Mount()
	unanswered, err := s.inherit(request, reply, opt)
	if err != nil {
		s.fs.abandon()
		s.device.close()
		s.stop()
		return nil, err
	}
	opt.Table.CountTakeover()
	unanswered = s.device.refuseCulprit(unanswered, s.fs.pathOf)
	s.serve()
	s.device.resume(unanswered, s.Alive)
	s.tune(opt)
	return s, nil
}

// refreshDelay is how long after a takeover every request of the last daemon has been answered, or has no caller any more.
const refreshDelay = 2 * time.Second

// refreshAfterTakeover makes the kernel look up every name again, once after a takeover. If the kernel gathers writes, and a caller was killed while no
// daemon served, it may have left an error at an inode (see pendingCtimes). After the first released version it may also have changed a name without the
// kernel's knowledge. If something is mounted inside the mount, that would be detached, and so nothing is done: stale names then last for an hour at most.
func (s *Server) refreshAfterTakeover() {
	if s.fs.memory.Takeovers() == 0 || !s.Writeback() && !s.afterReleased {
		return
	}
	wait := time.NewTimer(refreshDelay)
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-s.device.ended:
		return
	}
	<-s.tuned // the device's name is known now
	if inside, err := mountinfo.Inside(s.name); err == nil && !inside {
		s.fs.refreshNames()
	}
}

// inherit restores the state of the last daemon. It returns the requests that are still to be answered.
func (s *Server) inherit(request, reply []byte, opt Options) ([]session.RequestSlot, error) {
	unix.CloseOnExec(opt.Fuse)
	requests := session.NewRequests
	if opt.Table.KeepsRequests() {
		requests = func(lock func([]byte)) (*session.Requests, error) { return inheritRequests(opt.Keeper, lock) }
	}
	if err := s.prepare(opt.Fuse, opt, requests); err != nil {
		return nil, err
	}
	s.device.last = crashReport(opt.Crash)
	if err := s.device.checkInitReply(request, reply); err != nil {
		return nil, err
	}
	s.fs.rebuild()
	if s.afterReleased = !opt.Table.KeepsRequests(); s.afterReleased {
		return nil, s.inheritReleased(opt)
	}
	return s.device.findUnanswered()
}
