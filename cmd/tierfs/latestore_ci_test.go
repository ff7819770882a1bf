//go:build ci

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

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
