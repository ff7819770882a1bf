package coldread

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux"
)

// callKind classifies the system call in which a Kafka thread is sleeping.
type callKind uint8

const (
	unknownCall  callKind = iota // the thread is running
	hiddenCall                   // tierfs may not inspect the thread, or it has exited
	otherCall                    // any other call that does not read a file
	parkedCall                   // the thread waits for a request or a lock
	pollCall                     // a network thread waits for its connections
	lookupCall                   // a pread(2) with the size of a batch header, or of a large batch
	tlsCall                      // a pread(2) with the size of all but the last one of a TLS send
	shortCall                    // any other pread(2): the end of a TLS send, or a small batch
	sendfileCall                 // a plaintext send
)

// tlsRead is the size of a network thread's reads under TLS, except for the last read of a send.
const tlsRead = 32 << 10

// call is a system call in which a thread sleeps.
type call struct {
	kind callKind
	fd   int64 // the file that is read; for other calls, the first argument
	// connection tells the sends of a thread apart. It is the socket of sendfile(2), or the buffer of
	// pread(2), of which each TLS connection has its own (SslTransportLayer.fileChannelBuffer).
	connection int64
}

// readsFile reports whether the call reads the file fd.
func (c call) readsFile() bool { return c.kind >= lookupCall }

// role returns what the call alone shows about its thread.
func (c call) role() role {
	switch c.kind {
	case pollCall, sendfileCall:
		return networkThread
	case parkedCall:
		return idleHandler
	}
	return unknownRole
}

// hasDescriptor reports whether fd is a descriptor, and not an address or AT_FDCWD.
func (c call) hasDescriptor() bool { return 0 <= c.fd && c.fd < 1<<24 }

// settledCall returns the result of callOf, but waits for up to limit while the thread is running.
func settledCall(callOf func(uint32) call, tid uint32, limit time.Duration) call {
	deadline := time.Now().Add(limit)
	for n := 0; ; n++ {
		if c := callOf(tid); c.kind != unknownCall || time.Now().After(deadline) {
			return c
		}
		time.Sleep(clock.Backoff(10*time.Microsecond, time.Millisecond, n))
	}
}

// callOf returns the call in which a thread sleeps. The kernel shows it only with CAP_SYS_PTRACE.
func callOf(tid uint32) call {
	line, err := linux.ThreadLine(tid, "syscall")
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		return call{kind: hiddenCall}
	}
	return parseCall(line)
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
		return call{kind: sendfileCall, fd: args[1], connection: args[0]}
	case unix.SYS_PREAD64:
		return call{kind: kindOfRead(args[2]), fd: args[0], connection: args[1]}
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
	switch {
	case size == tlsRead:
		return tlsCall
	case size > tlsRead || span{size: size}.isHeader():
		return lookupCall
	}
	return shortCall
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
