//go:build ci

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// runAsNobody runs a command of tierfs without privileges, and returns all its output.
func runAsNobody(t *testing.T, args ...string) (string, error) { return runInGroups(t, nil, args...) }

// runInGroups is [runAsNobody] with supplementary groups.
func runInGroups(t *testing.T, groups []uint32, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", args...)
	cmd.Dir, cmd.Env = "/", append(os.Environ(), asProgram+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534, Groups: groups}}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// openPath lets every user reach a directory of a test.
func openPath(t *testing.T, dir string) {
	for ; strings.Contains(dir, t.Name()); dir = filepath.Dir(dir) {
		must(t, os.Chmod(dir, 0o755))
	}
}

// TestStatusWithoutRoot: a user who can list the log directory gets the status, also after a
// takeover, and nothing else.
func TestStatusWithoutRoot(t *testing.T) {
	w := newWorld(t, 2)
	openPath(t, w.backingDir)
	w.mount()
	if out, err := runAsNobody(t, "status", "--topics", w.backingDir); err != nil || !strings.Contains(out, "orders") {
		t.Errorf("%v: %s", err, out)
	}
	for _, args := range [][]string{{"pause"}, {"evict", "--all"}, {"cache", "drop"}, {"unmount"}} {
		if out, err := runAsNobody(t, append(args, w.backingDir)...); err == nil || !strings.Contains(out, "as root") {
			t.Errorf("%v: %v: %s", args, err, out)
		}
	}
	w.must("upgrade", w.backingDir)
	if out, err := runAsNobody(t, "status", "--json", w.backingDir); err != nil || !strings.Contains(out, `"takeovers": 1`) {
		t.Errorf("after a takeover: %v: %s", err, out)
	}
	w.stop()
}

// TestStatusOfClosedDirectory: a user who cannot list the log directory gets only the verdict and the
// problem codes.
func TestStatusOfClosedDirectory(t *testing.T) {
	const group = 4321
	w := newWorld(t, 2)
	openPath(t, w.backingDir)
	w.mount()
	w.must("pause", w.backingDir)
	for _, closed := range []string{w.backingDir, filepath.Dir(w.backingDir)} {
		must(t, os.Chown(closed, 0, group))
		must(t, os.Chmod(closed, 0o750))
		for _, flags := range []string{"--check", "--topics", "--topics --json"} {
			out, err := runAsNobody(t, append([]string{"status", w.backingDir}, strings.Fields(flags)...)...)
			if err != nil || !strings.Contains(out, "paused") || strings.Contains(out, "orders") || strings.Contains(out, w.store) {
				t.Errorf("%s, with %s closed: %v: %s", flags, closed, err, out)
			}
		}
		if out, err := runInGroups(t, []uint32{group}, "status", "--topics", w.backingDir); err != nil || !strings.Contains(out, "orders") {
			t.Errorf("a member of the group of %s: %v: %s", closed, err, out)
		}
		must(t, os.Chmod(closed, 0o755))
	}
	w.stop()
}
