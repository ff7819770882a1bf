package fakeroot

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// call is struct seccomp_notif: a system call whose thread waits for a response.
type call struct {
	id     uint64
	thread uint32
	_      uint32
	number int32
	_      [12]byte
	args   [6]uint64
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	value int64
	errno int32 // negative
	flags uint32
}

// newFD is struct seccomp_notif_addfd.
type newFD struct {
	id                             uint64
	flags, source, target, fdFlags uint32
}

// These results of a handler are no errors.
var (
	errExecute   = errors.New("the kernel executes the call")
	errResponded = errors.New("the call has got its response")
)

// A handler returns nil if the call has succeeded with the result 0.
type handler func(*server, *call) error

func handlers() map[int32]handler {
	all := map[int32]handler{
		unix.SYS_OPEN_BY_HANDLE_AT: (*server).openByHandle,
		unix.SYS_LINKAT:            (*server).link,
		unix.SYS_FCHOWN:            (*server).chown,
		unix.SYS_FCHOWNAT:          (*server).chown,
	}
	for _, number := range []int32{
		unix.SYS_GETXATTR, unix.SYS_LGETXATTR, unix.SYS_FGETXATTR, unix.SYS_SETXATTR, unix.SYS_LSETXATTR, unix.SYS_FSETXATTR,
		unix.SYS_REMOVEXATTR, unix.SYS_LREMOVEXATTR, unix.SYS_FREMOVEXATTR,
	} {
		all[number] = (*server).renameAttribute
	}
	return all
}

type server struct {
	listener int
	paths    map[handle]string // where each inode was at the last search
}

// serve responds to the calls, and returns only after an error.
func serve(listener int) error {
	s, table := &server{listener: listener, paths: map[handle]string{}}, handlers()
	for {
		var c call
		err := s.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&c))
		if err == nil {
			err = s.respond(&c, table[c.number](s, &c))
		}

		// ENOENT means that a signal has interrupted the call, which the kernel then repeats.
		if err != nil && err != unix.EINTR && err != unix.ENOENT {
			return fmt.Errorf("serve a system call: %w", err)
		}
	}
}

func (s *server) ioctl(request uintptr, argument unsafe.Pointer) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(s.listener), request, uintptr(argument)); errno != 0 {
		return errno
	}
	return nil
}

func (s *server) respond(c *call, result error) error {
	r := response{id: c.id}
	errno, isErrno := errors.AsType[unix.Errno](result)
	switch {
	case result == errResponded:
		return nil
	case result == errExecute:
		r.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
	case isErrno:
		r.errno = -int32(errno)
	case result != nil:
		return result
	}
	return s.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r))
}

// respondWith gives the caller a duplicate of a descriptor as the result of its call.
func (s *server) respondWith(c *call, fd int) error {
	added := newFD{id: c.id, flags: unix.SECCOMP_ADDFD_FLAG_SEND, source: uint32(fd), fdFlags: unix.O_CLOEXEC}
	if err := s.ioctl(unix.SECCOMP_IOCTL_NOTIF_ADDFD, unsafe.Pointer(&added)); err != nil {
		return err
	}
	return errResponded
}

// transfer reads or writes the caller's memory at the address in an argument. It ends early at an unmapped page.
func (c *call) transfer(copy func(int, []unix.Iovec, []unix.RemoteIovec, uint) (int, error), argument int, data []byte) error {
	local := unix.Iovec{Base: &data[0]}
	local.SetLen(len(data))
	_, err := copy(int(c.thread), []unix.Iovec{local}, []unix.RemoteIovec{{Base: uintptr(c.args[argument]), Len: len(data)}}, 0)
	return err
}

// text returns the string that an argument points to.
func (c *call) text(argument int) (string, error) {
	data := make([]byte, unix.PathMax)
	err := c.transfer(unix.ProcessVMReadv, argument, data)
	data, _, _ = bytes.Cut(data, []byte{0})
	return string(data), err
}

// descriptor returns a path to the descriptor in an argument.
func (c *call) descriptor(argument int) string {
	return fmt.Sprintf("/proc/%d/fd/%d", c.thread, int32(c.args[argument]))
}

func (*server) chown(*call) error { return nil }

// renameAttribute changes the name in the caller's memory. Go has copied it for this call.
func (*server) renameAttribute(c *call) error {
	const nameArgument = 1
	name, err := c.text(nameArgument)
	if err == nil && strings.HasPrefix(name, "trusted.") {
		err = c.transfer(unix.ProcessVMWritev, nameArgument, []byte("user.tr.")) // has the same length
	}
	if err != nil {
		return err
	}
	return errExecute
}

// link handles AT_EMPTY_PATH, which needs root before Linux 6.10.
func (*server) link(c *call) error {
	const from, toDir, toName, flags = 0, 2, 3, 4
	if c.args[flags]&unix.AT_EMPTY_PATH == 0 {
		return errExecute
	}
	name, err := c.text(toName)
	if err != nil {
		return err
	}

	source, target := c.descriptor(from), c.descriptor(toDir)+"/"+name
	err = unix.Linkat(unix.AT_FDCWD, source, unix.AT_FDCWD, target, unix.AT_SYMLINK_FOLLOW)
	if err == unix.EEXIST && isSameFile(source, target) { // the kernel may have repeated the call
		return nil
	}
	return err
}

func isSameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}
