package fs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// This process serves the mounts that it tests. When it ends early, by a panic or at the time limit of `go test`, with a file
// of such a mount open, then the kernel waits for it to take the file's last pages, and so it never ends. Another process
// waits for that and ends the connections.

// dieVar makes a process of TestDeathWithOpenFile the one that dies.
const dieVar = "TIERFS_FS_TEST_DIE"

// mountBase is how the directories of this process' mounts begin.
func mountBase(pid int) string { return fmt.Sprintf("tierfs-fs-%d-", pid) }

// startAborter starts that other process. It ends by itself, after this one.
func startAborter() error {
	cmd := child("abort", strconv.Itoa(os.Getpid()))
	cmd.Stderr = os.Stderr
	return cmd.Start()
}

// abortChild waits until the process that it is told has ended or is ending, and aborts the mounts that it has left.
func abortChild(args []string) error {
	pid, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	for !isEnding(pid) { // not polling: a watchdog for the whole run
		time.Sleep(500 * time.Millisecond)
	}
	return abortMounts(mountBase(pid))
}

// isEnding reports whether a process has ended, or will as soon as the kernel lets it: its main thread has no memory any more, or
// waits with a SIGKILL pending.
func isEnding(pid int) bool {
	status, err := statusOf(uint32(pid))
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

// TestDeathWithOpenFile guards the end of a test run: a test process that dies while it has written to a mount of its own is gone soon after.
func TestDeathWithOpenFile(t *testing.T) {
	if os.Getenv(dieVar) != "" {
		m := mountTest(t, gathered)
		f, err := os.Create(m.path("file"))
		check(t, err)
		_, err = f.Write(make([]byte, 1<<20))
		check(t, err)
		os.Exit(3)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), dieVar+"=1")
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != 3 {
		t.Errorf("the process ended with %v", err)
	}
}
