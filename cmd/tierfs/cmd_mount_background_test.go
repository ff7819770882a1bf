//go:build ci

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestBackground checks that `tierfs mount --background` returns when the mount serves reads and
// leaves it running, or prints why it failed. The log goes to a file.
func TestBackground(t *testing.T) {
	w := newWorld(t, 2)
	log := filepath.Join(filepath.Dir(w.backingDir), "log")
	args := []string{"mount", "--store", "fs:" + w.store, "--background", "--log-file", log, w.backingDir}
	w.must(args...)
	w.readBack()
	s := w.status()
	for _, pid := range []int{s.PID, s.Supervisor.PID} {
		if sid, err := unix.Getsid(pid); err != nil || sid != s.Supervisor.PID {
			t.Errorf("process %d is in session %d, not in that of the holder: %v", pid, sid, err)
		}
		if cwd, err := os.Readlink(procFile(pid, "cwd")); err != nil || cwd != "/" {
			t.Errorf("process %d keeps the directory %s: %v", pid, cwd, err)
		}
	}
	wait.Eventually(t, "the supervisor to close the pipe to the command, and those that it inherited", func() bool {
		return !hasPipe(t, s.Supervisor.PID)
	})
	w.fails(1, []string{"already", "tierfs upgrade"}, args...)
	w.must("unmount", w.backingDir)
	w.fails(1, []string{w.backingDir + "-none", "no such"}, slices.Replace(slices.Clone(args), len(args)-1, len(args), w.backingDir+"-none")...)
	w.fails(2, []string{"store.ca_file", "absolute"}, append(args, "--store-ca-file=ca.pem")...)
	w.fails(1, []string{"--log-file"}, append(args, "--log-file=/no/such/dir/log")...)
	text, err := os.ReadFile(log)
	if err != nil || strings.Count(string(text), "msg=mounted") != 1 || !strings.Contains(string(text), "msg=unmounted") {
		t.Errorf("the log: %v\n%s", err, text)
	}
}

func hasPipe(t *testing.T, pid int) bool {
	t.Helper()
	fds, err := os.ReadDir(procFile(pid, "fd"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(fds, func(fd os.DirEntry) bool {
		to, err := os.Readlink(procFile(pid, "fd/"+fd.Name()))
		return err == nil && strings.HasPrefix(to, "pipe:")
	})
}

func procFile(pid int, name string) string { return filepath.Join("/proc", strconv.Itoa(pid), name) }

// TestWithoutFlag checks the command line that the background process receives.
func TestWithoutFlag(t *testing.T) {
	got := withoutFlag(strings.Fields("mount --background --store fs:/a --background=true /b -- --background"), backgroundFlag)
	if want := strings.Fields("mount --store fs:/a /b -- --background"); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
