//go:build system

package fs

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// This process serves the mounts that it tests. If it dies early, from a panic or the timeout of
// `go test`, while it has a file of such a mount open, the kernel waits for it to accept the file's
// last dirty pages, and it never exits. A second process watches for that and aborts the FUSE
// connections.

// dieVar makes a process of TestDeathWithOpenFile the one that dies.
const dieVar = "TIERFS_FS_TEST_DIE"

// mountBase returns the name prefix of the mount directories of process pid.
func mountBase(pid int) string { return fmt.Sprintf("tierfs-fs-%d-", pid) }

// startAborter starts the second process, which exits by itself after this one.
func startAborter() error {
	cmd := child("abort", strconv.Itoa(os.Getpid()))
	cmd.Stderr = os.Stderr
	return cmd.Start()
}

// abortChild waits until the given process has exited or is exiting, and aborts the mounts that it
// has left.
func abortChild(args []string) error {
	pid, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	for !isEnding(pid) { // testrules: a watchdog for the whole run
		time.Sleep(500 * time.Millisecond)
	}
	return abortMounts(mountBase(pid))
}

// isEnding reports whether a process has exited, or will as soon as the kernel lets it. That is the
// case if its main thread has no memory left, or is blocked with a SIGKILL pending.
func isEnding(pid int) bool {
	status, err := linux.ThreadStatus(uint32(pid))
	if err != nil {
		return true
	}
	_, hasMemory := status["VmSize"]
	pending, _ := strconv.ParseUint(status["SigPnd"], 16, 64)
	return !hasMemory || pending&(1<<(unix.SIGKILL-1)) != 0
}

func abortMounts(base string) error {
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return err
	}
	var failed error
	for line := range strings.Lines(string(mounts)) {
		if point := strings.Fields(line)[4]; strings.Contains(point, "/"+base) {
			fmt.Fprintln(os.Stderr, "the test process left this mount, its connection is ended:", point)
			failed = errors.Join(failed, unix.Unmount(point, unix.MNT_FORCE), unix.Unmount(point, unix.MNT_DETACH))
		}
	}
	return failed
}

// TestDeathWithOpenFile checks that a test process that dies after writing to its own mount exits
// soon afterwards.
func TestDeathWithOpenFile(t *testing.T) {
	if os.Getenv(dieVar) != "" {
		m := mountTest(t, withWriteback)
		f, err := os.Create(m.path("file"))
		check(t, err)
		_, err = f.Write(make([]byte, 1<<20))
		check(t, err)
		os.Exit(3)
	}
	cmd := command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), dieVar+"=1")
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != 3 {
		t.Errorf("the process ended with %v", err)
	}
}
