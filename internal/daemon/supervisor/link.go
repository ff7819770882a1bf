package supervisor

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// reapTimeout is how long to wait until all threads of a dead supervisor process have exited.
const reapTimeout = time.Second

func ownPID() string { return strconv.Itoa(os.Getpid()) }

// A link is the connection to a supervisor process. Its goroutine waits for that process to exit.
type link struct {
	sock    int
	pid     int
	pidfd   int // -1 if the process had already exited
	wake    int // eventfd with which close stops the goroutine
	running sync.WaitGroup
}

// newLink creates a link over a socket, and takes ownership of the socket. lost is called once, in
// the link's goroutine, when the supervisor process has died.
func newLink(sock, pid int, lost func(*link)) (_ *link, err error) {
	l := &link{sock: sock, pid: pid, pidfd: -1, wake: -1}
	if err := l.open(); err != nil {
		l.release()
		return nil, err
	}
	l.running.Go(func() { l.watch(lost) })
	return l, nil
}

func (l *link) open() (err error) {
	kind, err := unix.GetsockoptInt(l.sock, unix.SOL_SOCKET, unix.SO_TYPE)
	if err != nil || kind != unix.SOCK_SEQPACKET {
		return fmt.Errorf("the supervisor's descriptor is not a SOCK_SEQPACKET socket (%d, %w)", kind, err)
	}
	if err := setSendTimeout(l.sock, sendTimeout); err != nil {
		return err
	}
	l.wake, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return fmt.Errorf("eventfd: %w", err)
	}
	l.pidfd, err = unix.PidfdOpen(l.pid, 0)
	switch {
	case errors.Is(err, unix.ESRCH):
		l.pidfd = -1
	case err != nil:
		l.pidfd = -1
		return fmt.Errorf("pidfd_open: %w", err)
	case hungUp(l.sock):
		// The supervisor died before pidfd_open, so the pid may belong to another process now.
		closeFD(l.pidfd)
		l.pidfd = -1
	}
	return nil
}

// watch waits for the supervisor process to exit. It reaps the process if that is a child of this
// process, which can be the case if an older version started it before an Exec.
func (l *link) watch(lost func(*link)) {
	for {
		fds := []unix.PollFd{{Fd: int32(l.sock)}, {Fd: int32(l.wake), Events: unix.POLLIN}}
		if err := poll(fds, -1); err != nil || fds[0].Revents != 0 {
			break
		}
		if fds[1].Revents != 0 {
			return
		}
	}
	lost(l)
	l.reap()
}

// reap reaps the supervisor process if it is a child of this process.
func (l *link) reap() {
	if l.pidfd >= 0 && waitExit(l.pidfd, reapTimeout) {
		reapChild(l.pid, unix.WNOHANG) // does nothing in the usual case that it is not a child
	}
}

// kill kills the supervisor process before it is replaced, because two supervisors would start two
// daemons.
func (l *link) kill() {
	if l.pidfd < 0 || waitExit(l.pidfd, 0) {
		return
	}
	if err := unix.PidfdSendSignal(l.pidfd, unix.SIGKILL, nil, 0); err == nil {
		l.reap()
	}
}

// close stops the goroutine and closes the socket.
func (l *link) close() {
	// an error means that the counter is not 0, so the goroutine wakes anyway
	_, _ = unix.Write(l.wake, []byte{1, 0, 0, 0, 0, 0, 0, 0})
	l.running.Wait()
	l.release()
}

func (l *link) release() {
	closeFD(l.sock)
	closeFD(l.pidfd)
	closeFD(l.wake)
}
