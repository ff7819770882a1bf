package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// TakeoverTimeout is how long a third party, a standby or systemd, keeps a mount that no daemon
// serves. A process that waits for such a mount cannot be killed.
const TakeoverTimeout = 30 * time.Second

// A Standby keeps copies of a mount's descriptors in a process that does not die together with the
// supervisor and the daemon, such as another container of their pod. It starts no daemon, but hands the
// descriptors to the next supervisor: see [TakeFromStandby].
//
// The supervisor stores its connection to the standby like any other descriptor, and each daemon sends
// its messages there too. End of file therefore means that all threads of both processes have exited.
type Standby struct {
	Address string        // an abstract socket address, which begins with "@"
	Timeout time.Duration // from the death of both processes until a daemon must be ready
	// Abort ends the mount although another process has its descriptors.
	Abort func() error
	Log   *slog.Logger

	listener, conn int // conn is -1 without a connection
	kept           map[string]int
	complete       bool      // a daemon has been ready with the descriptors in kept
	deadline       time.Time // zero unless the mount waits for a daemon
}

// Listen opens the socket. After a success, the caller must call Run.
func (s *Standby) Listen() (err error) {
	s.conn = -1
	s.kept = map[string]int{}
	s.listener, err = unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("standby: socket: %w", err)
	}

	err = unix.Bind(s.listener, &unix.SockaddrUnix{Name: s.Address})
	if err == nil {
		err = unix.Listen(s.listener, unix.SOMAXCONN)
	}
	if err != nil {
		closeFD(s.listener)
		return fmt.Errorf("standby: listen at %s: %w", s.Address, err)
	}
	return nil
}

// Run keeps the descriptors until ctx ends. A mount that waits for a daemon then ends too.
func (s *Standby) Run(ctx context.Context) error {
	defer func() {
		s.release()
		closeFD(s.conn)
		closeFD(s.listener)
	}()

	canceled, cancel, err := os.Pipe()
	if err != nil {
		return err
	}
	defer canceled.Close()
	defer cancel.Close()
	defer context.AfterFunc(ctx, func() { _ = cancel.Close() })()

	for ctx.Err() == nil {
		timeout := time.Duration(-1)
		if !s.deadline.IsZero() {
			timeout = max(0, time.Until(s.deadline))
		}
		fds := []unix.PollFd{
			{Fd: int32(s.listener), Events: unix.POLLIN}, {Fd: int32(s.conn), Events: unix.POLLIN}, {Fd: int32(canceled.Fd())},
		}
		if err := poll(fds, timeout); err != nil {
			return err
		}

		s.receive()
		if !s.deadline.IsZero() && !time.Now().Before(s.deadline) {
			s.release()
		}
		if fds[0].Revents != 0 {
			s.accept()
		}
	}
	return nil
}

// receive handles all pending messages.
func (s *Standby) receive() {
	for s.conn >= 0 {
		m, fd, err := readMessage(s.conn)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return
		case errors.Is(err, unix.ECONNRESET): // reported once, before the remaining messages
		case err != nil:
			s.disconnected()
		case m.store || m.remove:
			replace(s.kept, m.name, fd)
		case m.ready:
			s.Log.Info("keeping the descriptors of the mount", "descriptors", len(s.kept))
			s.complete = true
			s.deadline = time.Time{}
		case m.stopping:
			s.deadline = time.Time{}
			s.release()
		}
	}
}

func (s *Standby) disconnected() {
	closeFD(s.conn)
	s.conn = -1

	switch {
	case !s.complete:
		s.release()
	case s.deadline.IsZero():
		s.Log.Warn("tierfs has died; keeping its mount for a takeover", "timeout", s.Timeout)
		s.deadline = time.Now().Add(s.Timeout)
	}
}

// accept sends the descriptors to a new supervisor. It refuses another user, and a second supervisor.
func (s *Standby) accept() {
	conn, _, err := unix.Accept4(s.listener, unix.SOCK_CLOEXEC)
	if err != nil {
		return
	}
	if s.conn >= 0 || prepareStandbySocket(conn) != nil {
		closeFD(conn)
		return
	}

	s.conn = conn
	if err := sendAll(conn, s.kept); err != nil {
		s.disconnected()
	}
}

// release closes the descriptors, which ends the mount unless another process has them. Only a
// successor that has taken them without becoming ready needs Abort. A daemon that has merely lost its
// connection is thus never harmed.
func (s *Standby) release() {
	if !s.deadline.IsZero() {
		s.Log.Error("no daemon has taken the mount over; ending it")
	}
	if !s.deadline.IsZero() && s.conn >= 0 {
		if err := s.Abort(); err != nil {
			s.Log.Error("cannot end the mount", "err", err)
		}
	}

	closeAll(s.kept)
	s.complete = false
	s.deadline = time.Time{}
}
