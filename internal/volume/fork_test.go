//go:build system

package volume

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// keysWithPrefix lists the store's keys under a prefix.
func (w *world) keysWithPrefix(prefix string) []string {
	return slices.DeleteFunc(w.store.Keys(), func(key string) bool { return !strings.HasPrefix(key, prefix+"/") })
}

// staging returns a volume and a copy of its disk under another prefix. The copy has inherited a
// tombstone and an intent, whose objects and references the original still has.
func staging(t *testing.T, group string) (original, copied *world) {
	original = production(t, group)
	u, err := original.prepare(original.partition("t-0"), original.segment("t-0", original.starts[2]))
	original.do(err)
	defer u.Close()
	for _, o := range u.Objects {
		original.do(storetest.ErrOf(original.store.Put(t.Context(), o.Key, o.Body, objstore.PutOptions{Metadata: o.Metadata})))
	}
	copied = original.copyDisk()
	original.do(u.Commit())
	copied.mountAt("s3://b", "staging")
	copied.do(copied.delete(copied.dir("t-0"), second(copied)))
	return original, copied
}

func forkAndRenew(w *world) error {
	return errors.Join(w.v.Owner.Take(w.t.Context(), false), w.v.Renewer.Renew(w.t.Context()))
}

// checkFork uses a fork and deletes all its segments. before are the original's keys before the fork.
func checkFork(original, fork *world, before []string) {
	t, id := fork.t, fork.v.Owner.Identity()
	t.Helper()
	var owner bucket.Owner
	b, _ := fork.store.Bytes(fork.v.Owner.OwnerKey())
	fork.do(json.Unmarshal(b, &owner))
	if was := original.v.Owner.Identity().ID; id.ID == was || owner.Volume != id.ID || owner.CloneOf != was || fork.v.Member.GroupName() != "" {
		t.Errorf("the fork is %+v, its owner object %+v", id, owner)
	}
	fork.remote(fork.starts[2])
	fork.collectAll()
	for _, start := range []uint64{0, fork.starts[2]} {
		fork.wantContent(fork.dir("t-0"), name(start), fork.logs[start])
	}
	added := slices.DeleteFunc(fork.keysWithPrefix("p"), func(key string) bool { return slices.Contains(before, key) })
	if original.group == "" && len(added) > 0 {
		t.Errorf("the fork has written %v", added)
	} else if original.group != "" {
		if len(added) != 1 {
			t.Fatalf("the fork has written %v, want one reference", added)
		}
		if b, _ := fork.store.Bytes(added[0]); share.ReferrerOf(b) != (share.Referrer{Volume: "staging/" + id.Name, ID: id.ID}) {
			t.Errorf("the fork's reference is %s", b)
		}
	}
	fork.empty("t-0")
	fork.collectAll()
	if after := fork.keysWithPrefix("p"); !slices.Equal(before, after) {
		t.Errorf("the original's keys were %v, and are %v", before, after)
	}
	if left := fork.keysWithPrefix("staging"); len(left) != 2 || len(fork.v.Deletions.Pending()) > 0 {
		t.Errorf("the fork has %d tombstones and %v, want its owner object and heartbeat", len(fork.v.Deletions.Pending()), left)
	}
	claimed(original)
}

// A fork's reference keeps a shared object that the original deletes. The fork then removes only
// its reference, even though that is the last one.
func TestForkKeepsSharedObject(t *testing.T) { bubble(t, testForkKeepsSharedObject) }

func testForkKeepsSharedObject(t *testing.T) {
	original, fork := staging(t, "c")
	fork.do(forkAndRenew(fork))
	original.empty("t-0")
	original.collectAll()
	fork.reopen()
	fork.wantContent(fork.dir("t-0"), name(0), fork.logs[0])
	fork.empty("t-0")
	fork.collectAll()
	if objects := fork.logObjects(); len(objects) != 1 || refs(fork.store) != 0 {
		t.Errorf("the store has %v", fork.store.Keys())
	}
}

// A fork evicts a segment only against an object of its own, if it had the segment's bytes.
func TestForkUploadsLocalSegmentsAgain(t *testing.T) { bubble(t, testForkUploadsLocalSegmentsAgain) }

func testForkUploadsLocalSegmentsAgain(t *testing.T) {
	fork := production(t, "").copyDisk()
	fork.mountAt("s3://b", "staging")
	fork.do(fork.v.Owner.Take(t.Context(), false))
	fork.wantState("t-0", fork.starts[1], Local)
}

// A fork that is decommissioned leaves nothing of its own, and all of the original.
func TestForkDecommissions(t *testing.T) { bubble(t, testForkDecommissions) }

func testForkDecommissions(t *testing.T) {
	original, fork := staging(t, "c")
	_, err := original.v.Member.Announce(t.Context())
	original.do(err)
	before := original.store.Keys()
	fork.do(forkAndRenew(fork))
	fork.do(turnTieringOff(fork))
	if gone, err := fork.v.Decommission(t.Context()); !gone || err != nil || !slices.Equal(before, fork.store.Keys()) {
		t.Errorf("%v, %v; the store had %v, and has %v", gone, err, before, fork.store.Keys())
	}
}

// A registration that has lost its flag, as in a backup, still does not let a fork delete.
func TestForkWithoutApart(t *testing.T) { bubble(t, testForkWithoutApart) }

func testForkWithoutApart(t *testing.T) {
	original, fork := staging(t, "")
	before := original.keysWithPrefix("p")
	fork.do(forkAndRenew(fork))
	for inc, reg := range original.v.Sweeper.View().Registry() {
		fork.do(fork.v.Seeder.Register(inc, reg))
	}
	checkFork(original, fork, before)
}

// The start file still serves a startup of the broker once the segment has the fork's incarnation.
func TestForkKeepsStartFile(t *testing.T) { bubble(t, testForkKeepsStartFile) }

func testForkKeepsStartFile(t *testing.T) {
	w := replicas(t, 1, 3)[0]
	w.claimsExpire = true
	remoteInTransaction(w)
	before := w.segment("t-0", 0).Record
	w.mountAt("", "staging")
	w.do(forkAndRenew(w))
	if w.segment("t-0", 0).Record.Incarnation == before.Incarnation {
		t.Fatal("the segment has the original's incarnation")
	}
	cached(w, t.TempDir(), nil)
	w.do(w.store.Delete(t.Context(), w.logObjects()...))
	w.do(w.readsAtStartup())
}

// A forgotten store.take_ownership and a mistyped bucket do not fork a volume, although it has no
// evicted segment that the other bucket would lack.
func TestSettingDoesNotForkInAnotherBucket(t *testing.T) {
	bubble(t, testSettingDoesNotForkInAnotherBucket)
}

func testSettingDoesNotForkInAnotherBucket(t *testing.T) {
	w := newWorld(t, 4)
	w.mountAt("s3://b", "p")
	claimed(w)
	w.do(w.upload("t-0", w.starts[0]))
	w.store, w.takeOwnership = sim.New(sim.Options{}), true
	w.mountAt("s3://mistyped", "p")
	w.wantElsewhere("s3://b/p", "store.take_ownership")
	w.do(w.v.Owner.Take(t.Context(), false))
	if !w.v.Owner.IsClone() {
		t.Error("the command has not forked the volume")
	}
}
