package main

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// wantUnchanged checks that the backing directory is as the broker left it.
func (w *world) wantUnchanged() {
	w.t.Helper()
	info, err := os.Stat(w.backingDir)
	if err != nil || info.Mode().Perm() != 0o755 {
		w.t.Errorf("the source is %v, %v", info.Mode(), err)
	}
	if _, err := os.Lstat(filepath.Join(w.backingDir, ".tierfs")); !errors.Is(err, fs.ErrNotExist) {
		w.t.Errorf("there is a .tierfs: %v", err)
	}
}

// failsToStart checks that the daemon exits with one line that contains word.
func (w *world) failsToStart(word string) {
	w.t.Helper()
	w.ended(1)
	text, _ := w.daemon.log()
	last := text[strings.LastIndexByte(strings.TrimSuffix(text, "\n"), '\n')+1:]
	if !strings.HasPrefix(last, "tierfs: ") || !strings.Contains(last, word) {
		w.t.Errorf("%q is not in the last line:\n%s", word, text)
	}
}

// withoutFuse makes a daemon start in an environment without FUSE.
func withoutFuse(d *daemonProcess) *daemonProcess {
	args := append([]string{"sh", "-c", `mount --bind /dev/null /dev/fuse && exec "$@"`, "sh", os.Args[0]}, d.cmd.Args[1:]...)
	script := serial.Unshare(context.Background(), "", args...)
	script.Env, script.Stderr = d.cmd.Env, d.cmd.Stderr
	d.cmd = script
	return d
}

// TestStartFails checks that the broker can still start on the directory after a first mount has
// failed late.
func TestStartFails(t *testing.T) {
	w := newWorld(t, 2)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Run("the address is taken", func(t *testing.T) {
		w.start("--admin-listen", l.Addr().String())
		w.failsToStart("give each its own address, for example with --admin-listen")
		w.wantUnchanged()
	})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	t.Run("the kernel does not mount", func(t *testing.T) {
		w.launch(withoutFuse(w.command()))
		w.failsToStart(w.backingDir)
		w.wantUnchanged()
	})
	t.Run("no privilege", func(t *testing.T) {
		setpriv, err := exec.LookPath("setpriv")
		if err != nil {
			t.Fatal(err)
		}
		d := w.command()
		d.cmd = &exec.Cmd{
			Path: setpriv, Args: append([]string{"setpriv", "--bounding-set", "-sys_admin", "--inh-caps", "-sys_admin", os.Args[0]}, d.cmd.Args[1:]...),
			Env: d.cmd.Env, Stderr: d.cmd.Stderr,
		}
		w.launch(d)
		w.failsToStart("--cap-add SYS_ADMIN --device /dev/fuse")
		w.wantUnchanged()
	})
	t.Run("not root", func(t *testing.T) {
		d := w.command()
		d.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		w.launch(d)
		w.failsToStart("root")
		w.wantUnchanged()
	})
	t.Run("a volume that is known, with nothing evicted", func(t *testing.T) {
		w.mount()
		w.must("evict", "--topic", "none*", w.backingDir)
		w.daemon.kill()
		if err := unix.Unmount(w.backingDir, unix.MNT_DETACH); err != nil {
			t.Fatal(err)
		}
		w.launch(withoutFuse(w.command()))
		w.failsToStart(w.backingDir)
		if info, err := os.Stat(w.backingDir); err != nil || info.Mode().Perm() != 0o755 {
			t.Errorf("the source is %v, %v", info.Mode(), err)
		}
	})
	t.Run("a volume that the first release has left", func(t *testing.T) {
		w.mount()
		w.daemon.kill()
		if err := unix.Unmount(w.backingDir, unix.MNT_DETACH); err != nil {
			t.Fatal(err)
		}
		// that release creates no guard
		guards, err := filepath.Glob(filepath.Join(w.backingDir, "*RUN-tierfs-mount-FIRST*"))
		if err != nil || len(guards) != 1 || os.RemoveAll(guards[0]) != nil {
			t.Fatal(guards, err)
		}
		w.launch(withoutFuse(w.command()))
		w.failsToStart(w.backingDir)
		if info, err := os.Stat(filepath.Join(w.backingDir, ".tierfs")); err != nil || !info.IsDir() {
			t.Errorf("that release could not go on: %v", err)
		}
		if guards, err := filepath.Glob(filepath.Join(w.backingDir, "*RUN-tierfs-mount-FIRST*")); err != nil || guards != nil {
			t.Errorf("%v is left, %v", guards, err)
		}
	})
	t.Run("a volume with evicted segments stays closed", func(t *testing.T) {
		w.mount()
		w.must("evict", "--all", w.backingDir)
		w.stop()
		w.launch(withoutFuse(w.command()))
		w.failsToStart(w.backingDir)
		if info, err := os.Stat(w.backingDir); err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("the source is %v, %v", info.Mode(), err)
		}
		w.mount()
		w.readBack()
		w.stop()
	})
}

// TestLinkedBackingDir names the backing directory by a symbolic link.
func TestLinkedBackingDir(t *testing.T) {
	w := newWorld(t, 2)
	real := w.backingDir
	w.backingDir += "-link"
	if err := os.Symlink(real, w.backingDir); err != nil {
		t.Fatal(err)
	}
	w.mount()
	w.readBack()
	if s := w.status(); s.Source != real || s.Mountpoint != real {
		t.Errorf("source %s, mount point %s", s.Source, s.Mountpoint)
	}
	w.fails(1, []string{"already"}, "mount", "--store", "fs:"+w.store, real)
	w.stop()
	if text, _ := w.daemon.log(); strings.Contains(text, "read-ahead") {
		t.Errorf("got %s", text)
	}
}

// TestLostTerminal checks that a mount in use survives the loss of its terminal and of its log's
// reader.
func TestLostTerminal(t *testing.T) {
	w := newWorld(t, 1)
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	d := w.command()
	d.cmd.Stderr = writer
	w.launch(d)
	writer.Close()
	for seen, buf := "", make([]byte, 4096); !strings.Contains(seen, "msg=mounted"); {
		n, err := reader.Read(buf)
		if err != nil {
			t.Fatalf("%v; it said\n%s", err, seen)
		}
		seen += string(buf[:n])
	}
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}
	keepOpen(t, `cd "$1"; echo ready; read x; :`, w.backingDir)
	for _, s := range []os.Signal{unix.SIGHUP, unix.SIGTERM} { // each causes a log line
		if err := d.cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
		w.fails(1, []string{"in use"}, "unmount", w.backingDir)
	}
	w.readBack()
}
