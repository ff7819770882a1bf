package mountinfo

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// Only a mount below a device's mount point is inside it, not one over it or beside it.
func TestInside(t *testing.T) {
	for what, tc := range map[string]struct {
		mounts []Mount
		want   bool
	}{
		"alone":           {[]Mount{{Device: "0:1", Point: "/"}, {Device: "0:9", Point: "/data"}}, false},
		"beside":          {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:1", Point: "/database"}}, false},
		"over it":         {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:1", Point: "/data"}}, false},
		"in it":           {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:1", Point: "/data/in"}}, true},
		"itself in it":    {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:9", Point: "/data/in"}}, true},
		"at the root":     {[]Mount{{Device: "0:9", Point: "/"}, {Device: "0:1", Point: "/in"}}, true},
		"only in another": {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:1", Point: "/other/in"}}, false},
	} {
		if got := inside(tc.mounts, "0:9"); got != tc.want {
			t.Errorf("%s: %v", what, got)
		}
	}
}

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
