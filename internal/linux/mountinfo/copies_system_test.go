//go:build system

package mountinfo

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestRemainingCopyByKernel compares the prediction with the kernel's behavior at an unmount.
func TestRemainingCopyByKernel(t *testing.T) {
	for _, propagation := range []string{"private", "slave", "shared"} {
		t.Run(propagation, func(t *testing.T) {
			serial.Lock(t, serial.CopyMounts) // serial.Unshare makes only private namespaces
			base := t.TempDir()
			dir := filepath.Join(base, "in")
			for _, m := range []struct {
				point string
				flags uintptr
			}{{base, 0}, {dir, 0}} {
				if err := os.MkdirAll(m.point, 0o700); err != nil {
					t.Fatal(err)
				}
				if err := unix.Mount("copies-test", m.point, "tmpfs", m.flags, ""); err != nil {
					t.Fatal(err)
				}
				if err := unix.Mount("", m.point, "", unix.MS_SHARED, ""); err != nil {
					t.Fatal(err)
				}
				defer unix.Unmount(m.point, unix.MNT_DETACH)
			}
			const script = `echo ready; while read -r x; do grep -c " $0 " /proc/self/mountinfo; done`
			cmd := exec.Command("unshare", "-m", "--propagation", propagation, "sh", "-c", script, dir) // testrules: locked above
			in, err1 := cmd.StdinPipe()
			out, err2 := cmd.StdoutPipe()
			if err1 != nil || err2 != nil || cmd.Start() != nil {
				t.Fatal(err1, err2)
			}
			defer cmd.Wait()
			defer in.Close()
			lines := bufio.NewReader(out)
			if _, err := lines.ReadString('\n'); err != nil {
				t.Fatal(err)
			}
			m, ok, err := At(dir)
			if err != nil || !ok {
				t.Fatal(ok, err)
			}
			c, left, err := RemainingCopy(m)
			if err != nil || (left && c.PID != cmd.Process.Pid) {
				t.Errorf("%+v, %v", c, err)
			}
			wait.Eventually(t, "the unmount", func() bool { return unix.Unmount(dir, 0) == nil })
			if _, err := in.Write([]byte("\n")); err != nil {
				t.Fatal(err)
			}
			count, err := lines.ReadString('\n')
			if there := strings.TrimSpace(count) == "1"; err != nil || there != left {
				t.Errorf("the copy is there: %v; said before: %v; %v", there, left, err)
			}
		})
	}
}
