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

// TestStoreMountedLater checks that tierfs waits for a store whose file system is mounted late or
// is temporarily unmounted. Nothing is written to the empty mount point, nothing is reported as
// lost, and cold reads succeed as soon as the store is back.
func TestStoreMountedLater(t *testing.T) {
	w := &diskStore{newWorld(t, 4), disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")}
	w.attach()
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	w.detachStore()
	w.untouched()
	w.wantNotMounted("check", "--store", "fs:"+w.store, w.backingDir)

	w.mount()
	w.daemon.await(t, "the store is not mounted yet", 1)
	w.wantNotMounted("check", w.backingDir)
	if s := w.status(); s.Store.Reachable || !strings.Contains(s.Store.Error, "not mounted yet") {
		t.Errorf("%+v", s.Store)
	}
	if !w.hasProblem("store-away") {
		t.Error("the store has never responded, but the status does not report store-away")
	}
	if r := w.run("evict", "--all", w.backingDir); r.code == 0 && strings.Contains(r.stdout, "uploaded 1") {
		t.Errorf("something was uploaded: %s", r.stdout)
	}
	w.untouched()
	w.attach()
	w.readBack()
	if out := w.must("check", w.backingDir); !strings.Contains(out, "0 findings") {
		t.Error(out)
	}

	w.detachStore() // no request is in flight now
	w.wantNotMounted("check", w.backingDir)
	w.untouched()
	w.attach()
	if out := w.must("check", w.backingDir); !strings.Contains(out, "0 findings") {
		t.Error(out)
	}
	if text, _ := w.daemon.log(); strings.Contains(text, "take-ownership") || strings.Contains(text, "is missing") {
		t.Error(text)
	}
	w.stop()
	w.detachStore()
	w.untouched()
}

// TestStoreOfTheFirstVersion checks that a store without a signature file is recognized by its
// objects and then gets the file. Another directory that has a signature file is not mistaken for
// the store.
func TestStoreOfTheFirstVersion(t *testing.T) {
	w := newWorld(t, 3)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	storeIDFile := filepath.Join(w.store, ".tierfs-store")
	if err := os.Remove(storeIDFile); err != nil {
		t.Fatal(err)
	}
	if out := w.must("check", "--store", "fs:"+w.store, w.backingDir); !strings.Contains(out, "0 findings") {
		t.Error(out)
	}
	w.mount()
	w.readBack()
	w.daemon.await(t, "msg=mounted", 1)
	w.must("evict", "--all", w.backingDir)
	w.stop()
	if _, err := os.Stat(storeIDFile); err != nil {
		t.Errorf("it has no sign again: %v", err)
	}
	other := &diskStore{world: w}
	w.store = t.TempDir()
	w.must("probe", "fs:"+w.store)
	if err := os.WriteFile(filepath.Join(w.store, ".tierfs-store"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	other.wantNotMounted("check", "--store", "fs:"+w.store, w.backingDir)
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
