//go:build ci

package main

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
)

// The list shows which broker a volume belongs to, and that the volume has no uploads yet. A prefix
// without volumes is an error that asks for the right prefix.
func TestRestoreList(t *testing.T) {
	store := t.TempDir()
	if err := dirstore.Initialise(store); err != nil {
		t.Fatal(err)
	}
	if out, err := runHere(t, nil, "restore", "--from", "fs:"+store); err == nil || !strings.Contains(err.Error(), "--store-prefix") {
		t.Errorf("an empty store: %q, %v", out, err)
	}
	owner, err := json.Marshal(bucket.Owner{Volume: "x", Epoch: 1, Broker: "#comment version=1 cluster.id=CLUSTER node.id=7"})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(store, "tierfs", "vol"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(store, "tierfs", "vol", "owner"), owner, 0o644); err != nil {
		t.Fatal(err)
	}
	out, err := runHere(t, nil, "restore", "--from", "fs:"+store)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if fields := strings.Fields(lines[len(lines)-1]); len(lines) != 2 || fields[0] != "vol" || fields[1] != "7" || fields[2] != "CLUSTER" {
		t.Errorf("the list is\n%s", out)
	}
}

// TestRestoreAs checks that a clone of a volume that is still mounted serves the uploaded data,
// cannot join the cluster, and does not take ownership of the volume.
func TestRestoreAs(t *testing.T) {
	w := newClusterWorld(t, 1)
	w.mountWithManifests()
	clone := &world{t: t, backingDir: w.backingDir + "-clone", store: w.store, logs: maps.Clone(w.logs)}
	delete(clone.logs, slices.Max(slices.Collect(maps.Keys(w.logs)))) // the active segment is not uploaded
	if err := os.Mkdir(clone.backingDir, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(clone.detach)
	w.fails(2, []string{"--as", "letters"}, "restore", "--from", "fs:"+w.store, "--as", "a/b", clone.backingDir)
	w.must("restore", "--from", "fs:"+w.store, "--as", "clone", clone.backingDir)
	clone.mount()
	clone.readBack()
	if _, err := os.Stat(filepath.Join(clone.backingDir, "meta.properties")); !os.IsNotExist(err) {
		t.Errorf("the clone has the broker's identity: %v", err)
	}
	clone.must("evict", "--all", clone.backingDir)
	if s := clone.status(); s.VolumeName != "clone" || !s.Owner {
		t.Errorf("the clone: %+v", s)
	}
	clone.stop()

	w.stop()
	w.mount() // checks the owner in the store again
	w.must("evict", "--all", w.backingDir)
	if s := w.status(); !s.Owner {
		t.Errorf("the original is not the owner: %s", s.OwnerWhy)
	}
	w.readBack()
	w.stop()
}

// TestRestoreKeepsWipeGuard checks that the wipe guard, which a restore creates first, does not make
// the directory count as used, and that a mount that fails afterwards leaves it in place.
func TestRestoreKeepsWipeGuard(t *testing.T) {
	w := newClusterWorld(t, 1)
	w.mountWithManifests()
	dir := w.backingDir + "-clone"
	must(t, os.MkdirAll(filepath.Join(dir, "runtime"), 0o755))
	guard := filepath.Join(dir, "runtime", backing.WipeGuard)
	must(t, os.WriteFile(guard, nil, 0o644))
	w.must("restore", "--from", "fs:"+w.store, "--as", "clone", dir)
	must(t, os.WriteFile(filepath.Join(dir, backing.StateDir, backing.RootFile), []byte("damaged"), 0o600))
	if r := w.run("mount", "--store", "fs:"+w.store, dir); !strings.Contains(r.stderr, ".tierfs/root cannot be read") {
		t.Fatalf("the mount: %+v", r)
	}
	if _, err := os.Stat(guard); err != nil {
		t.Errorf("after the failed mount: %v", err)
	}
}

// TestRestoreKeepsModes checks that an empty directory gets the modes that the lost broker gave its files.
func TestRestoreKeepsModes(t *testing.T) {
	w := newClusterWorld(t, 1)
	must(t, os.Chmod(filepath.Join(w.backingDir, "replication-offset-checkpoint"), 0o600))
	w.mountWithManifests()
	w.stop()

	dir := w.backingDir + "-clone"
	must(t, os.Mkdir(dir, 0o755))
	w.must("restore", "--from", "fs:"+w.store, "--as", "clone", dir)
	paths, err := filepath.Glob(filepath.Join(dir, "orders-0", "[^.]*"))
	must(t, err)
	for _, path := range append(paths, filepath.Join(dir, "orders-0"), filepath.Join(dir, "replication-offset-checkpoint")) {
		info, err := os.Stat(path)
		must(t, err)
		if info.Mode()&0o077 != 0 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
	}
}
