// Package fakeroot lets any user run tests that open a volume. A volume makes four kinds of system calls
// that need root, and this package answers them with what the user may do to their own files:
//
//	open_by_handle_at   searches the directory tree for the handle
//	trusted.* xattrs    become user.* xattrs
//	chown               succeeds, and changes nothing
//	linkat of an fd     goes through /proc
//
// The tests get no privilege, and tierfs has no code for this. The test binary starts itself again under a
// seccomp filter, and the first process receives those calls. That needs Linux 5.14.
package fakeroot

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// variable is set in the processes whose calls are answered.
const variable = "TIERFS_TEST_FAKEROOT"

// Main belongs at the beginning of TestMain. It returns if this process can open a volume. Otherwise it runs
// the tests in a child that can, and exits with that child's status.
func Main() {
	if os.Geteuid() == 0 || os.Getenv(variable) != "" {
		return
	}
	status, err := supervise()
	if err != nil {
		fmt.Fprintln(os.Stderr, "cannot run the tests without root:", err)
		os.Exit(1)
	}
	os.Exit(status)
}

func supervise() (status int, _ error) {
	listeners, ended := make(chan int, 1), make(chan error, 1)
	go func() { ended <- runFiltered(listeners) }()

	// The listener cannot tell when the child has ended, because the filter may be on the main thread, which
	// never ends. The caller's exit stops the server, and kills a child that is left.
	broken := make(chan error, 1)
	if listener, ok := <-listeners; ok {
		go func() { broken <- serve(listener) }()
	}

	var err error
	select {
	case err = <-ended:
	case err = <-broken:
	}
	if exit, failed := errors.AsType[*exec.ExitError](err); failed {
		return max(exit.ExitCode(), 1), nil
	}
	return 0, err
}

// runFiltered puts its thread under the filter, and starts the child from it, which inherits the filter. No
// other goroutine runs on that thread afterwards.
func runFiltered(listeners chan<- int) error {
	defer close(listeners)
	runtime.LockOSThread()
	listener, err := installFilter()
	if err != nil {
		return err
	}
	listeners <- listener

	cmd := exec.Command("/proc/self/exe")
	cmd.Args = os.Args
	cmd.Env = append(os.Environ(), variable+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
	return cmd.Run()
}

// installFilter returns the descriptor on which the calling thread's calls arrive.
func installFilter() (listener int, _ error) {
	const numberAt = 0 // in struct seccomp_data
	program := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: numberAt}}
	for number := range handlers() {
		program = append(program,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(number), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	program = append(program, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})

	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, os.NewSyscallError("prctl", err)
	}
	filter := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&filter)))
	if errno != 0 {
		return 0, os.NewSyscallError("seccomp", errno)
	}
	return int(fd), nil
}
