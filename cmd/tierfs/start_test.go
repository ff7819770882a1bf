//go:build system

package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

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
