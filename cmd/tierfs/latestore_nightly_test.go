//go:build nightly

package main

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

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
