package fs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// ErrCannotTakeOver means that this process cannot serve a mount. Nothing was changed, so the
// binary that served the mount before can still serve it.
var ErrCannotTakeOver = errors.New("the mount cannot be taken over")

// TakeOver serves a mount that another daemon served before. opt.Fuse, opt.Table and opt.Keeper
// must come from that daemon. All of its threads must have exited, because their delayed writes
// could overwrite newer data. Writeback and FsName keep the values with which the mount was
// created, regardless of opt.
//
// When TakeOver returns, the mount is serving requests, including the requests that the previous
// daemon had read but not answered. If TakeOver fails, with ErrCannotTakeOver or any other error,
// nothing has changed for the kernel, and the caller still owns opt.Fuse.
func TakeOver(ctx context.Context, opt Options) (*Server, error) {
	if opt.Fuse <= 0 {
		return nil, fmt.Errorf("%w: the previous daemon left no FUSE session", ErrCannotTakeOver)
	}
	request, reply := opt.Table.Init()
	if err := checkInitSaved(request, reply); err != nil {
		return nil, err
	}
	opt.setNegotiated(reply)
	s, err := newServer(ctx, &opt)
	if err != nil {
		return nil, err
	}
	s.features = fusedev.Negotiated(reply)
	s.name, opt.FsName = opt.Table.Mount()
	unanswered, err := s.inherit(request, reply, opt)
	if err != nil {
		s.fs.abandon()
		s.device.Close()
		s.stop()
		return nil, err
	}
	opt.Table.CountTakeover()
	unanswered = s.device.RefusePoisonRequest(unanswered, s.fs.handles.pathOf)
	s.raiser.inherit(s.name)
	s.serve()
	s.device.Resume(unanswered, s.Alive)
	// The earlier daemon's value stays, because its version may have had another default.
	if isReadAheadSet(s.name) {
		opt.ReadAhead = 0
	}
	s.tune(opt)
	return s, nil
}

// refreshDelay is the time after a takeover by which every request of the previous daemon has been
// answered or has lost its caller.
const refreshDelay = 2 * time.Second

// refreshAfterTakeover makes the kernel look up every name again, once after a takeover. With the
// write-back cache, a caller that was killed while no daemon was running may have left an error on
// an inode (see pendingCtimes). The refresh is skipped if another file system is mounted inside the
// mount, because the kernel would detach it. Stale names then last for at most an hour.
func (s *Server) refreshAfterTakeover() {
	if s.fs.sessionTable.Takeovers() == 0 || !s.Writeback() {
		return
	}
	wait := time.NewTimer(refreshDelay)
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-s.device.Ended():
		return
	}
	<-s.tuned // the device's name is known now
	if inside, err := mountinfo.Inside(s.name); err == nil && !inside {
		s.fs.refreshNames()
	}
}

// inherit restores the state of the previous daemon, and returns the requests that must be
// replayed.
func (s *Server) inherit(request, reply []byte, opt Options) ([]session.RequestSlot, error) {
	unix.CloseOnExec(opt.Fuse)
	requests := func(lock func([]byte)) (*session.Requests, error) { return inheritRequests(opt.Keeper, lock) }
	if err := s.prepare(opt.Fuse, opt, requests); err != nil {
		return nil, err
	}
	if err := s.device.CheckInitReply(request, reply); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCannotTakeOver, err)
	}

	s.fs.rebuild()
	unanswered, err := s.device.FindUnanswered()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCannotTakeOver, err)
	}
	return unanswered, nil
}

// requestsName is the name under which the Keeper stores the request slots.
const requestsName = "requests"

// inheritRequests takes the request slots from the Keeper.
func inheritRequests(k Keeper, lock func([]byte)) (*session.Requests, error) {
	fd, ok := k.Take(requestsName)
	if !ok {
		return nil, fmt.Errorf("%w: the supervisor does not have its in-flight requests", ErrCannotTakeOver)
	}
	defer unix.Close(fd)
	r, err := session.OpenRequests(fd, lock)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCannotTakeOver, err)
	}
	return r, nil
}
