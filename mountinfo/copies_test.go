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

// TestRemainingCopy checks that the propagation settings determine which copies of a mount the kernel
// unmounts with it.
func TestRemainingCopy(t *testing.T) {
	const (
		own    = "1 0 8:1 / / rw shared:5 - ext4 a rw\n9 1 0:7 / /srv/data rw - fuse.tierfs v rw\n"
		shared = "21 0 8:1 / / rw shared:5 - ext4 a rw\n29 21 0:7 / /srv/data rw - fuse.tierfs v rw\n"
		slave  = "31 0 8:1 / / rw shared:6 master:5 - ext4 a rw\n39 31 0:7 / /srv/data rw master:8 - fuse.tierfs v rw\n"
		second = "41 0 8:1 / / rw master:6 - ext4 a rw\n49 41 0:7 / /srv/data rw - fuse.tierfs v rw\n"
		narrow = "51 0 8:1 /srv /mnt rw master:5 - ext4 a rw\n59 51 0:7 / /mnt/data rw - fuse.tierfs v rw\n"
	)
	for what, tc := range map[string]struct {
		others []string
		want   string
	}{
		"alone":                       {nil, ""},
		"other mounts":                {[]string{"61 0 8:1 / / rw - ext4 a rw\n"}, ""},
		"passed on":                   {[]string{shared, slave, second, narrow}, ""},
		"private":                     {[]string{shared, strings.ReplaceAll(slave, " master:5", "")}, "/srv/data"},
		"a slave of an unknown mount": {[]string{second}, "/srv/data"},
		"bound elsewhere":             {[]string{shared + "70 21 0:7 / /copy rw - fuse.tierfs v rw\n"}, "/copy"},
		"above is not to be seen":     {[]string{"80 79 0:7 / / rw - fuse.tierfs v rw\n"}, "/"},
	} {
		var all []namespace
		for i, text := range append([]string{own}, tc.others...) {
			mounts, err := parse(strings.NewReader(text))
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, namespace{i, mounts})
		}
		m := all[0].mounts[1]
		c, found := remainingCopy(all, m)
		if found != (tc.want != "") || c.Point != tc.want {
			t.Errorf("%s: %v, %v; want %q", what, c, found, tc.want)
		}
		if found && c.PID != len(all)-1 {
			t.Errorf("%s: seen by %d", what, c.PID)
		}
	}
}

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
