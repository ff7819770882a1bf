// Package fusetest helps tests to play the kernel's part of a FUSE connection.
package fusetest

import (
	"encoding/binary"
	"testing"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A Stopper ends a device's idle goroutines while the mount still exists. Normally only the exit of
// the process does that.
type Stopper struct{ event int }

// NewStopper returns a Stopper, which the caller must close.
func NewStopper(t testing.TB) Stopper {
	event, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	return Stopper{event}
}

// Receive is the Receive option of a device.
func (s Stopper) Receive(fd int, p []byte) (int, error) {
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

// A Device is the part of a fusedev.Device that a Stopper uses.
type Device interface {
	End(err error)
	Ended() <-chan struct{}
}

// End stops a device, and waits until all its goroutines have exited. The next device can then
// reuse the stopper.
func (s Stopper) End(d Device) {
	d.End(nil)
	_, _ = unix.Write(s.event, []byte{1, 0, 0, 0, 0, 0, 0, 0})
	<-d.Ended()
	_, _ = unix.Read(s.event, make([]byte, 8))
}

// Close releases the stopper.
func (s Stopper) Close() { _ = unix.Close(s.event) }

// Request returns a request that consists of a header for op and a body.
func Request(op uint32, unique uint64, node uint64, body []byte) []byte {
	const inHeaderBytes = int(unsafe.Sizeof(fuse.InHeader{}))
	m := make([]byte, inHeaderBytes, inHeaderBytes+len(body))
	binary.NativeEndian.PutUint32(m, uint32(inHeaderBytes+len(body)))
	binary.NativeEndian.PutUint32(m[4:], op)
	binary.NativeEndian.PutUint64(m[8:], unique)
	binary.NativeEndian.PutUint64(m[16:], node)
	return append(m, body...)
}

// InitRequest returns the INIT of a kernel with these features.
func InitRequest(features uint64) []byte {
	body := make([]byte, 64)
	for i, v := range []uint32{7, 45, 128 << 10, uint32(features) | fuse.CAP_INIT_EXT, uint32(features >> 32)} {
		binary.NativeEndian.PutUint32(body[4*i:], v)
	}
	return Request(26, 2, 0, body)
}
