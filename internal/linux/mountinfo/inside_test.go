//go:build system

package mountinfo

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// Mounts in another process's mount namespace count too.
func TestInsideElsewhere(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("inside-test", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	m, ok, err := At(dir)
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	if is, err := Inside(m.Device); is || err != nil {
		t.Errorf("%v, %v with nothing inside", is, err)
	}
	if err := os.Mkdir(filepath.Join(dir, "in"), 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := serial.Unshare(t.Context(), "", "sh", "-c", `mount -t tmpfs inner "$0"/in && echo mounted && read -r end`, dir)
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	output := make([]byte, 8)
	if _, err := out.Read(output); err != nil {
		t.Error(err)
	} else if is, err := Inside(m.Device); !is || err != nil {
		t.Errorf("%v, %v with a mount in another namespace", is, err)
	}
	_ = in.Close()
	_ = cmd.Wait() // its read ended with an error
}
