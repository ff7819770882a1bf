//go:build system

package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// diskStore is a store on a disk of its own, which can be mounted and unmounted.
type diskStore struct {
	*world
	disk string
}

func (w *diskStore) attach() {
	w.t.Helper()
	disktest.Run(w.t, "mount", "--bind", w.disk, w.store)
}

// detachStore unmounts the store's disk. That fails if the daemon keeps a file on it open.
func (w *diskStore) detachStore() {
	w.t.Helper()
	disktest.Unmount(w.t, w.store)
}

// untouched checks that nothing was created in the mount point underneath the disk.
func (w *diskStore) untouched() {
	w.t.Helper()
	if entries, err := os.ReadDir(w.store); err != nil || len(entries) > 0 {
		w.t.Errorf("in the directory below the disk: %v, %v", entries, err)
	}
}

// wantNotMounted checks that a command neither reports lost objects nor advises taking ownership.
func (w *diskStore) wantNotMounted(args ...string) {
	w.t.Helper()
	r := w.run(args...)
	if r.code != 1 || strings.Count(r.stderr, "\n") != 1 || !strings.Contains(r.stderr, w.store+" is not mounted yet") ||
		strings.Contains(r.stdout+r.stderr, "not in the store") || strings.Contains(r.stderr, "take-ownership") {
		w.t.Errorf("tierfs %s: exit status %d\n%s%s", strings.Join(args, " "), r.code, r.stdout, r.stderr)
	}
}

// TestFirstMountBeforeItsDisk checks that an empty mount point does not become a store if
// /etc/fstab lists a file system for it.
func TestFirstMountBeforeItsDisk(t *testing.T) {
	w := &diskStore{world: newWorld(t, 1)}
	fstab := filepath.Join(t.TempDir(), "fstab")
	if err := os.WriteFile(fstab, []byte("/dev/none "+w.store+" ext4 noauto 0 0\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"mount " + w.backingDir + " --store fs:" + w.store, "probe fs:" + w.store} {
		cmd := w.command()
		script := "mount --bind " + fstab + " /etc/fstab && exec /proc/" + strconv.Itoa(os.Getpid()) + "/exe " + command
		unshared := serial.Unshare(t.Context(), "", "sh", "-c", script)
		cmd.cmd.Path, cmd.cmd.Args = unshared.Path, unshared.Args
		w.launch(cmd)
		w.ended(1)
		if text, _ := cmd.log(); strings.Count(text, "\n") != 1 || !strings.Contains(text, w.store+" is not mounted yet: /etc/fstab has a file system for") {
			t.Errorf("tierfs %s: %s", command, text)
		}
		w.untouched()
	}
}
