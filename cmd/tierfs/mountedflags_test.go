//go:build ci

package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckOfAMountHeedsStoreFlag(t *testing.T) {
	w := newWorld(t, 1)
	w.mount()
	other := t.TempDir()
	w.fails(2, []string{"is mounted with the store", w.store, other}, "check", "--store", "fs:"+other, w.backingDir)
	if r := w.run("check", "--store", "fs:"+w.store, w.backingDir); r.code != 0 || !strings.Contains(r.stderr, "the mount's own settings apply") {
		t.Errorf("the mount's store: %+v", r)
	}
	if r := w.run("check", w.backingDir); r.code != 0 || r.stderr != "" {
		t.Errorf("no flags: %+v", r)
	}
	w.stop()
}

func TestBackgroundMountReportsOwnership(t *testing.T) {
	owner, w := newWorld(t, 2), newWorld(t, 2)
	owner.mount("--store-volume", "kafka-1")
	owner.must("evict", "--all", owner.backingDir)
	args := []string{"mount", "--background", "--store", "fs:" + owner.store, "--log-file", filepath.Join(t.TempDir(), "log"), "--store-volume"}

	w.fails(1, []string{"is mounted", "did not take ownership"}, append(args, "kafka-1", "--take-ownership", w.backingDir)...)
	w.must("unmount", w.backingDir)

	w.env = []string{"TIERFS_STORE_TAKE_OWNERSHIP=true"}
	if r := w.run(append(args, "kafka-1", w.backingDir)...); r.code != 0 || !strings.Contains(r.stderr, "did not take ownership") {
		t.Errorf("with a variable: %+v", r)
	}
	w.must("unmount", w.backingDir)

	fresh := newWorld(t, 2)
	if r := fresh.run(append(args, "kafka-2", "--take-ownership", fresh.backingDir)...); r.code != 0 || r.stderr != "" || !fresh.status().Owner {
		t.Errorf("with a name that is free: %+v", r)
	}
	fresh.must("unmount", fresh.backingDir)
	owner.stop()
}
