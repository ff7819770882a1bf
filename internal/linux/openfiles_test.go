//go:build system

package linux

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Files elsewhere, this process's own files and a working directory do not count as a use of the
// backing directory.
func TestBackingDirNotInUse(t *testing.T) {
	backingDir, file := newBackingDir(t)
	other := filepath.Join(t.TempDir(), "other")
	if err := os.WriteFile(other, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Run("nobody", func(t *testing.T) {
		keepOpen(t, `exec 3<"$1"; echo ready; read x; :`, other)
		if u, ok, err := OpenersIn(backingDir); ok || err != nil {
			t.Errorf("got %v, %v", u, err)
		}
	})
	t.Run("this process does not count", func(t *testing.T) {
		f, err := os.Open(file)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if u, ok, err := OpenersIn(backingDir); ok || err != nil {
			t.Errorf("got %v, %v", u, err)
		}
	})
	t.Run("a directory does not count", func(t *testing.T) {
		keepOpen(t, `cd "$1"; echo ready; read x; :`, backingDir)
		if u, ok, err := OpenersIn(backingDir); ok || err != nil {
			t.Errorf("got %v, %v", u, err)
		}
	})
}

// The scan finds a process that has a file of the backing directory open, even through a hard link
// from outside, or only mapped.
func TestBackingDirInUse(t *testing.T) {
	backingDir, file := newBackingDir(t)
	t.Run("open", func(t *testing.T) {
		pid := keepOpen(t, `exec 3<"$1"; echo ready; read x; :`, file)
		u, ok, err := OpenersIn(backingDir)
		if !ok || err != nil || u.PID != pid || u.Command != "sh" || u.Path != file {
			t.Errorf("got %v, %v, %v", u, ok, err)
		}
		if s := u.String(); !strings.HasSuffix(s, "(sh) has "+file) {
			t.Errorf("got %q", s)
		}
	})
	t.Run("open by a hard link from outside", func(t *testing.T) {
		link := filepath.Join(filepath.Dir(backingDir), "link")
		if err := os.Link(file, link); err != nil {
			t.Fatal(err)
		}
		defer os.Remove(link)
		pid := keepOpen(t, `exec 3<"$1"; echo ready; read x; :`, link)
		if u, ok, err := OpenersIn(backingDir); !ok || err != nil || u.PID != pid {
			t.Errorf("got %v, %v, %v", u, ok, err)
		}
	})
	t.Run("mapped, and closed", func(t *testing.T) {
		program := filepath.Join(backingDir, "orders-0", "program")
		copyFile(t, "/bin/sh", program)
		pid := keepOpen(t, `exec "$1" -c 'echo ready; read x; :'`, program) // its text is mapped, no descriptor is left
		u, ok, err := OpenersIn(backingDir)
		if !ok || err != nil || u.PID != pid {
			t.Errorf("got %v, %v, %v", u, ok, err)
		}
	})
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	b, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(to, b, 0o700); err != nil {
		t.Fatal(err)
	}
}

// A process whose working directory is on a mount is found by the mount's device.
func TestWorkingDirectoryOnDevice(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tierfs-test", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	}()
	id, _, err := statx(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	device := deviceName(id)
	if u, ok, err := OpenersOnDevice(device); ok || err != nil {
		t.Errorf("got %v, %v", u, err)
	}
	t.Run("working directory", func(t *testing.T) {
		pid := keepOpen(t, `cd "$1"; echo ready; read x; :`, dir)
		if u, ok, err := OpenersOnDevice(device); !ok || err != nil || u.PID != pid || u.Path != dir {
			t.Errorf("got %v, %v, %v", u, ok, err)
		}
	})
}

// keepOpen starts a process that runs a script on a file and keeps the file open.
func keepOpen(t *testing.T, script, file string) int {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", script, "sh", file)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready\n" {
		t.Fatalf("got %q, %v", line, err)
	}
	return cmd.Process.Pid
}
