//go:build nightly

package main

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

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
	t.Run("a volume without a guard", func(t *testing.T) {
		w.mount()
		w.daemon.kill()
		if err := unix.Unmount(w.backingDir, unix.MNT_DETACH); err != nil {
			t.Fatal(err)
		}
		// 0.1.0 created no guard
		guards, err := filepath.Glob(filepath.Join(w.backingDir, "*RUN-tierfs-mount-FIRST*"))
		if err != nil || len(guards) != 1 || os.RemoveAll(guards[0]) != nil {
			t.Fatal(guards, err)
		}
		w.launch(withoutFuse(w.command()))
		w.failsToStart(w.backingDir)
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
