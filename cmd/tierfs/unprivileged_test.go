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
func runAsNobody(t *testing.T, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", args...)
	cmd.Dir, cmd.Env = "/", append(os.Environ(), asProgram+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestStatusWithoutRoot: a user who cannot enter the log directory gets the status, also after a
// takeover, and nothing else.
func TestStatusWithoutRoot(t *testing.T) {
	w := newWorld(t, 2)
	if err := os.Chmod(filepath.Dir(w.backingDir), 0o700); err != nil {
		t.Fatal(err)
	}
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
