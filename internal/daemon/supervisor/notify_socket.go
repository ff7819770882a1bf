package supervisor

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// ErrNotTaken means that the service manager did not read a message in time.
var ErrNotTaken = errors.New("the service manager does not respond")

// A notifySocket is the service manager's datagram socket.
type notifySocket struct {
	path    string        // begins with "@" for an abstract address
	timeout time.Duration // how long a message may wait for space in the socket's queue
}

// send sends one message, with a descriptor unless fd is negative. It uses a new socket for each
// message, because the service manager may have been restarted.
func (n notifySocket) send(text string, fd int) error {
	sock, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("notify: socket: %w", err)
	}
	defer closeFD(sock)
	if err := setSendTimeout(sock, n.timeout); err != nil {
		return err
	}
	// Package unix also interprets "@name" as an abstract address.
	if err := unix.Connect(sock, &unix.SockaddrUnix{Name: n.path}); err != nil {
		return fmt.Errorf("notify: connect to %s: %w", n.path, err)
	}
	err = sendMessage(sock, text, fd)
	if errors.Is(err, unix.EAGAIN) {
		return fmt.Errorf("notify: %w", ErrNotTaken)
	}
	if err != nil {
		return fmt.Errorf("notify: send to %s: %w", n.path, err)
	}
	return nil
}

// barrier waits until the service manager has handled all earlier messages, which it signals by
// closing the descriptor attached to BARRIER=1. Versions of systemd before 246 do not know the
// message, but also close its descriptor.
func (n notifySocket) barrier() error {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return fmt.Errorf("notify: pipe: %w", err)
	}
	defer closeFD(pipe[0])
	err := n.send("BARRIER=1", pipe[1])
	closeFD(pipe[1])
	if err != nil {
		return err
	}
	for until := time.Now().Add(n.timeout); time.Now().Before(until); {
		fds := []unix.PollFd{{Fd: int32(pipe[0])}}
		if err := poll(fds, time.Until(until)); err != nil {
			return err
		}
		if fds[0].Revents&unix.POLLHUP != 0 {
			return nil
		}
	}
	return fmt.Errorf("notify: barrier: %w", ErrNotTaken)
}
