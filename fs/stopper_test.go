package fs

import (
	"testing"

	"golang.org/x/sys/unix"
)

// A stopper ends a device's idle goroutines while the mount still exists. Normally only the exit of
// the process does that.
type stopper struct{ event int }

func newStopper(t testing.TB) stopper {
	event, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	check(t, err)
	return stopper{event}
}

// receive replaces device.receive.
func (s stopper) receive(fd int, p []byte) (int, error) {
	if err := unix.SetNonblock(fd, true); err != nil { // several goroutines may wait for the same request
		return 0, err
	}
	for {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}, {Fd: int32(s.event), Events: unix.POLLIN}}
		if _, err := unix.Poll(fds, -1); err != nil {
			return 0, err
		}
		if fds[1].Revents != 0 {
			return 0, unix.ENODEV
		}
		if n, err := unix.Read(fd, p); err != unix.EAGAIN {
			return n, err
		}
	}
}

// end stops a device, and waits until all its goroutines have exited. The next device can then
// reuse the stopper.
func (s stopper) end(d *device) {
	d.end(nil)
	_, _ = unix.Write(s.event, []byte{1, 0, 0, 0, 0, 0, 0, 0})
	<-d.ended
	_, _ = unix.Read(s.event, make([]byte, 8))
}

func (s stopper) close() { _ = unix.Close(s.event) }
