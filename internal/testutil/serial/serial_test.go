//go:build system

package serial

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestExclusion checks from another process which locks a step refuses.
func TestExclusion(t *testing.T) {
	for _, c := range []struct {
		step       Step
		mode, path string
	}{
		{Unmount, "--exclusive", mountNamespace},
		{CopyMounts, "--shared", mountNamespace},
		{AttachLoop, "--shared", "/dev/loop-control"},
	} {
		err := Do(c.step, exec.Command("flock", "--nonblock", "--conflict-exit-code=42", c.mode, c.path, "true").Run)
		if exit := new(exec.ExitError); !errors.As(err, &exit) || exit.ExitCode() != 42 {
			t.Errorf("step %d: flock %s %s: %v, want a conflict", c.step, c.mode, c.path, err)
		}
	}
	if err := Do(Unmount, func() error { return Do(Unmount, func() error { return nil }) }); err != nil {
		t.Error(err)
	}
}

// TestUnshare checks that a namespace is not created during an unmount, that it has only the disk
// to keep, and that its command runs without the lock.
func TestUnshare(t *testing.T) {
	kept, dropped := mountDisk(t), mountDisk(t)
	cmd := Unshare(t.Context(), kept, "sh", "-c", "cat /proc/self/mountinfo; ls -l /proc/$$/fd")
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	err := Do(Unmount, func() error {
		if err := cmd.Start(); err != nil {
			return err
		}
		wait.Eventually(t, "the command to block on the lock", func() bool {
			locks, _ := os.ReadFile("/proc/locks")
			for _, waiter := range regexp.MustCompile(`-> FLOCK +ADVISORY +WRITE (\d+)`).FindAllSubmatch(locks, -1) {
				status, _ := os.ReadFile(fmt.Sprintf("/proc/%s/status", waiter[1]))
				if strings.Contains(string(status), fmt.Sprintf("PPid:\t%d\n", cmd.Process.Pid)) {
					return true
				}
			}
			return false
		})
		return nil
	})
	if err := errors.Join(err, cmd.Wait()); err != nil {
		t.Fatalf("%v: %s", err, &out)
	}
	for text, want := range map[string]bool{kept: true, dropped: false, "-> mnt:": false} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("contains %q: want %v:\n%s", text, want, &out)
		}
	}
}

func mountDisk(t *testing.T) (point string) {
	point, image := t.TempDir(), filepath.Join(t.TempDir(), "image")
	const script = `mkfs.ext4 -q "$0" 4M && mount -o loop "$0" "$1"`
	if err := Do(AttachLoop, exec.Command("sh", "-c", script, image, point).Run); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(point, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return point
}
