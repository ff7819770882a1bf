package coldread

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// callKind classifies the system call in which a Kafka thread is sleeping.
type callKind uint8

const (
	unknownCall callKind = iota // the thread is running
	hiddenCall                  // tierfs may not inspect the thread, or it has exited
	otherCall                   // any other call that does not read a file
	parkedCall                  // the thread waits for a request or a lock
	pollCall                    // a network thread waits for its connections
	lookupCall                  // a request handler reads a batch header or a batch
	sendCall                    // a network thread reads records to send them
	shortCall                   // the end of a send under TLS, or a small batch
)

// tlsRead is the size of a network thread's reads under TLS, except for the last read of a send.
const tlsRead = 32 << 10

// call is a system call in which a thread sleeps.
type call struct {
	kind      callKind
	fd        int64 // the file that is read; for other calls, the first argument
	off, size int64 // off is -1 for sendfile(2), which has its offset in the caller's memory
}

// readsFile reports whether the call reads the file fd.
func (c call) readsFile() bool { return c.kind >= lookupCall }

// readsHeader reports whether the call reads a batch header.
func (c call) readsHeader() bool { return c.kind == lookupCall && c.size < tlsRead }

// role returns what the call shows about its thread.
func (c call) role() role {
	switch {
	case c.kind == pollCall || (c.kind == sendCall && c.off < 0):
		return networkThread
	case c.kind == lookupCall:
		return requestHandler
	case c.kind == parkedCall:
		return idleHandler
	}
	return unknownRole
}

// overlaps reports whether the call reads, or may read, any of the n bytes at off of its file.
func (c call) overlaps(off int64, n int) bool {
	return c.off < 0 || (c.off < off+int64(n) && off < c.off+c.size)
}

// hasDescriptor reports whether fd is a descriptor, and not an address or AT_FDCWD.
func (c call) hasDescriptor() bool { return 0 <= c.fd && c.fd < 1<<24 }

// callOf returns the call in which a thread sleeps. The kernel shows it only with CAP_SYS_PTRACE.
func callOf(tid uint32) call {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", tid))
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		return call{kind: hiddenCall}
	}
	return parseCall(string(line))
}

// parseCall decodes /proc/TID/syscall: the call's number, then its arguments in hexadecimal.
func parseCall(line string) call {
	var words [5]int64
	fields := strings.Fields(line)
	if len(fields) < len(words) {
		return call{}
	}
	for i := range words {
		word, err := strconv.ParseUint(fields[i], 0, 64)
		if err != nil {
			return call{}
		}
		words[i] = int64(word)
	}
	number := words[0]
	args := words[1:]
	switch number {
	case unix.SYS_SENDFILE:
		return call{kind: sendCall, fd: args[1], off: -1, size: args[3]}
	case unix.SYS_PREAD64:
		return call{kind: kindOfRead(args[2]), fd: args[0], off: args[3], size: args[2]}
	case unix.SYS_FUTEX:
		return call{kind: parkedCall, fd: args[0]}
	}
	isEpollWait := runtime.GOARCH == "amd64" && number == sysEpollWait
	if number == unix.SYS_EPOLL_PWAIT || isEpollWait {
		return call{kind: pollCall, fd: args[0]}
	}
	return call{kind: otherCall, fd: args[0]}
}

// sysEpollWait is the number of epoll_wait(2) on amd64. arm64 has only epoll_pwait(2).
const sysEpollWait = 232

// kindOfRead classifies a pread(2) of Kafka by its size.
func kindOfRead(size int64) callKind {
	switch size {
	case 17, 26, 34, 61: // a batch header up to its magic byte, and whole in formats 0, 1 and 2
		return lookupCall
	case tlsRead:
		return sendCall
	}
	if size > tlsRead {
		return lookupCall
	}
	return shortCall
}

// inodeOf returns the inode number of a thread's descriptor, or 0. It does not touch the file.
func inodeOf(tid uint32, fd int64) (inode uint64) {
	_, rest, _ := strings.Cut(fdInfo(tid, fd), "\nino:")
	_, _ = fmt.Sscan(rest, &inode)
	return inode
}

// fdInfo returns the kernel's description of a thread's descriptor, or "" if that is closed.
func fdInfo(tid uint32, fd int64) string {
	info, _ := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%d", tid, fd))
	return string(info)
}

// threadsOf returns the threads of a process whose names match.
func threadsOf(pid uint32, match func(name string) bool) (threads []uint32) {
	entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // fails if the process has exited
	for _, e := range entries {
		if id, err := strconv.ParseUint(e.Name(), 10, 32); err == nil && match(linux.ThreadName(uint32(id))) {
			threads = append(threads, uint32(id))
		}
	}
	return threads
}
