package holder

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// reapWait is how long to wait until all threads of a dead holder process have ended.
const reapWait = time.Second

func ownPID() string { return strconv.Itoa(os.Getpid()) }

// A link is the connection to a holder process. Its goroutine waits for the end of that process.
type link struct {
	sock    int
	pid     int
	pidfd   int // -1 if the process had ended before
	wake    int // eventfd with which close ends the goroutine
	running sync.WaitGroup
}

// newLink makes a link over a socket, which it takes over. lost is called once, in the link's goroutine, when the holder process has died.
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
	if err := sendTimeout(l.sock, sendWait); err != nil {
		return err
	}
	if l.wake, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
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
		// It died before pidfd_open, so the pid may belong to another process now.
		closeFD(l.pidfd)
		l.pidfd = -1
	}
	return nil
}

// watch waits for the end of the holder process. That may be a child of this process, started by Adopt, also before an Exec. Then it is reaped.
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

// reap reaps the holder process if it is a child of this one.
func (l *link) reap() {
	if l.pidfd >= 0 && ended(l.pidfd, reapWait) {
		reapChild(l.pid, unix.WNOHANG) // usually it is no child of this process, and this does nothing
	}
}

// kill kills the holder process before another one replaces it: two of them would start two daemons.
func (l *link) kill() {
	if l.pidfd < 0 || ended(l.pidfd, 0) {
		return
	}
	if err := unix.PidfdSendSignal(l.pidfd, unix.SIGKILL, nil, 0); err == nil {
		l.reap()
	}
}

// close ends the goroutine and closes the socket.
func (l *link) close() {
	_, _ = unix.Write(l.wake, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // an error means that the counter is not 0, so that the goroutine wakes anyway
	l.running.Wait()
	l.release()
}

func (l *link) release() {
	closeFD(l.sock)
	closeFD(l.pidfd)
	closeFD(l.wake)
}
