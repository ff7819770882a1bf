package volume

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/metrics/status"
)

func decommission(w *world) error {
	done, err := w.v.Decommission(w.t.Context())
	if err == nil && !done {
		err = errors.New("the volume was not decommissioned")
	}
	return err
}

func tieringEnded(w *world) {
	remoteOnly(w)
	claimed(w)
	w.do(turnTieringOff(w))
}

// After tiering is turned off for all topics, an unmount leaves a plain directory and no object.
// The next mount creates a new volume, and still knows that tiering is off for the topic.
func TestDecommission(t *testing.T) { bubble(t, testDecommission) }

func testDecommission(t *testing.T) {
	w := newWorld(t, 3)
	w.tune = func(o *Options) { o.Name = "readable" }
	w.close()
	w.do(os.RemoveAll(filepath.Join(w.path, backing.StateDir)))
	w.open()
	w.do(os.Chmod(w.path, 0o750))
	tieringEnded(w)
	w.do(storetest.ErrOf(w.store.Put(t.Context(), bucket.ClusterStateKey(w.v.opt.Prefix, "readable"), objstore.BytesBody([]byte("x")), objstore.PutOptions{})))
	w.do(decommission(w))
	if keys := w.store.Keys(); len(keys) != 0 {
		t.Errorf("objects stay: %v", keys)
	}
	w.closed()
	if got := w.handBack(); got != (backing.HandBackResult{}) {
		t.Errorf("got %+v", got)
	}
	w.native(0o750)
	if _, err := os.Lstat(filepath.Join(w.path, backing.StateDir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf(".tierfs is there: %v", err)
	}
	w.open()
	w.do(w.v.Owner.Check(t.Context()))
	if why := w.partition("t-0").Reason(); why != status.ReasonTieringOff {
		t.Errorf("the topic is tiered again: %q", why)
	}
}

// Nothing is removed if tiering is still on for any data, or if the store refuses deletions.
func TestDecommissionRefused(t *testing.T) { bubble(t, testDecommissionRefused) }

func testDecommissionRefused(t *testing.T) {
	w := newWorld(t, 3)
	remoteOnly(w)
	claimed(w)
	n := len(w.store.Keys())
	if done, err := w.v.Decommission(t.Context()); done || err != nil || len(w.store.Keys()) != n {
		t.Errorf("%v, %v, %d of %d objects", done, err, len(w.store.Keys()), n)
	}
	w.do(turnTieringOff(w))
	w.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "delete" {
			return objstore.ErrAuth
		}
		return nil
	})
	if done, err := w.v.Decommission(t.Context()); done || err == nil || len(w.store.Keys()) != n {
		t.Errorf("%v, %v, %d of %d objects", done, err, len(w.store.Keys()), n)
	}
	w.store.SetHook(nil)
	w.reopen()
	claimed(w)
	w.do(decommission(w))
}

// Decommissioning a restored volume also deletes the heartbeat of the lost disk.
func TestDecommissionDeletesAllHeartbeats(t *testing.T) {
	bubble(t, testDecommissionDeletesAllHeartbeats)
}

func testDecommissionDeletesAllHeartbeats(t *testing.T) {
	w := newWorld(t, 3)
	tieringEnded(w)
	w.do(storetest.ErrOf(w.store.Put(t.Context(), w.v.Owner.HeartbeatKey(77), objstore.BytesBody([]byte("{}")), objstore.PutOptions{})))
	w.do(decommission(w))
	if keys := w.store.Keys(); len(keys) != 0 {
		t.Errorf("objects stay: %v", keys)
	}
}

// Objects that the volume does not know stay in the store, are reported, and can still be found by
// `tierfs gc`. A failed listing does not count as an empty one.
func TestDecommissionLeavesUnknown(t *testing.T) { bubble(t, testDecommissionLeavesUnknown) }

func testDecommissionLeavesUnknown(t *testing.T) {
	w := newWorld(t, 3)
	tieringEnded(w)
	orphan := w.lostOrphan()
	key := bucket.Registration{Prefix: orphan.Prefix}.Key(orphan.Record, ".log")
	w.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "list" {
			return objstore.ErrTransient
		}
		return nil
	})
	if done, err := w.v.Decommission(t.Context()); done || !errors.Is(err, objstore.ErrTransient) {
		t.Errorf("without a listing: %v, %v", done, err)
	}
	w.store.SetHook(nil)
	w.reopen()
	if done, err := w.v.Decommission(t.Context()); !done || err == nil || !strings.Contains(err.Error(), key) {
		t.Errorf("%v, %v", done, err)
	}
	if got, want := w.store.Keys(), []string{w.v.Owner.HeartbeatKey(w.v.Owner.Identity().Epoch), key}; !slices.Equal(got, want) {
		t.Errorf("the store has %v, want %v", got, want)
	}
}

// A sharing volume whose ownership was taken may have references that it does not know. It stays
// visible to `tierfs gc`.
func TestDecommissionAfterTakeover(t *testing.T) { bubble(t, testDecommissionAfterTakeover) }

func testDecommissionAfterTakeover(t *testing.T) {
	w := newWorld(t, 3)
	sharing(w)
	claimed(w)
	member := share.MemberKey(bucket.GroupDir(w.v.Member.Sharing.Prefix, "c"), "p/other")
	w.do(storetest.ErrOf(w.store.Put(t.Context(), member, objstore.BytesBody([]byte("{}")), objstore.PutOptions{})))
	w.editOwner(func(rec *bucket.Owner) { rec.Nonce = "another" })
	w.do(w.v.Owner.Take(t.Context(), false))
	w.do(endTiering(w))
	done, err := w.v.Decommission(t.Context())
	if keys := w.store.Keys(); !done || err == nil || len(keys) != 2 || !slices.Contains(keys, w.v.Owner.HeartbeatKey(w.v.Owner.Identity().Epoch)) {
		t.Errorf("%v, %v, and the store has %v", done, err, keys)
	}
}

// members returns volumes that know each other, and would wait an hour between the steps of a
// deletion.
func members(t *testing.T, count int) []*world {
	all := replicas(t, count, 3)
	for _, w := range all {
		w.tune = func(o *Options) { o.Share.Wait = time.Hour }
		w.reopen()
		claimed(w)
		_, err := w.v.Member.Announce(t.Context())
		w.do(err)
	}
	return all
}

// The last volume of a group to be decommissioned deletes the shared objects. Until then, they
// remain for the other volumes.
func TestGroupDecommissions(t *testing.T) { bubble(t, testGroupDecommissions) }

func testGroupDecommissions(t *testing.T) {
	for _, count := range []int{1, 3} {
		all := members(t, count)
		for _, w := range all {
			remoteOnly(w)
		}
		for _, w := range all {
			w.do(turnTieringOff(w))
			w.do(decommission(w))
		}
		if keys := all[0].store.Keys(); len(keys) != 0 {
			t.Errorf("of %d volumes objects stay: %v", count, keys)
		}
	}
}

// The last member deletes an orphan of an earlier member that no sweep has found yet.
func TestLastMemberDeletesOrphans(t *testing.T) { bubble(t, testLastMemberDeletesOrphans) }

func testLastMemberDeletesOrphans(t *testing.T) {
	all := members(t, 2)
	first, last := all[0], all[1]
	tieringEnded(first)
	first.do(decommission(first))
	last.do(endTiering(last))
	last.do(decommission(last))
	if keys := last.store.Keys(); len(keys) != 0 {
		t.Errorf("objects stay: %v", keys)
	}
}

// The last member does not delete an object that a volume outside of the group references.
func TestLastMemberSparesReferenced(t *testing.T) { bubble(t, testLastMemberSparesReferenced) }

func testLastMemberSparesReferenced(t *testing.T) {
	all := replicas(t, 2, 3)
	last, silent := all[0], all[1]
	remoteOnly(silent)
	tieringEnded(last)
	if done, err := last.v.Decommission(t.Context()); !done || err == nil {
		t.Errorf("%v, %v", done, err)
	}
	silent.wantContent(silent.dir("t-0"), name(0), silent.logs[0])
}
