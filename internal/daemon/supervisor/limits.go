package supervisor

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// RaiseFileLimit raises the open file limit of this process and its children to the kernel's
// maximum if that is permitted, and otherwise to the hard limit. It returns the new limit. The
// daemon needs a descriptor for every local segment that the broker has open.
func RaiseFileLimit() (limit uint64, err error) {
	var now syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &now); err != nil {
		return 0, err
	}
	if b, err := os.ReadFile("/proc/sys/fs/nr_open"); err == nil {
		if n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64); err == nil && n > now.Max {
			if syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: n, Max: n}) == nil {
				return n, nil
			}
		}
	}
	now.Cur = now.Max
	return now.Max, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &now)
}

// FlushIO sets PR_SET_IO_FLUSHER for all threads of this process. The kernel may depend on this
// process to free memory, so the process's own allocations must not wait for write-back.
//
// The flag is per thread, and new threads inherit it. FlushIO therefore sets it on one thread and
// re-executes the program in place, in which case it does not return. It returns nil if the kernel
// rejects the flag, or if the process already has it, as the child of a supervisor process does.
func FlushIO() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if was, err := ioFlusher(true); was || err != nil {
		return nil
	}
	return unix.Exec("/proc/self/exe", os.Args, os.Environ())
}

// ioFlusher sets or clears PR_SET_IO_FLUSHER for this thread. New threads, children and executed
// programs inherit the flag. ioFlusher returns the previous state.
func ioFlusher(on bool) (was bool, err error) {
	r, _, errno := syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_GET_IO_FLUSHER, 0, 0, 0, 0, 0)
	if errno != 0 {
		return false, errno
	}
	arg := uintptr(0)
	if on {
		arg = 1
	}
	return r == 1, unix.Prctl(unix.PR_SET_IO_FLUSHER, arg, 0, 0, 0)
}
