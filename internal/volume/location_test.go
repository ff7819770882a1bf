package volume

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// mountAt opens the volume again with a prefix for all keys, in a store whose URL is base.
func (w *world) mountAt(base, prefix string) {
	w.t.Helper()
	w.tune = func(o *Options) {
		o.Prefix, o.Share.Prefix = prefix, prefix
		if base != "" {
			o.Location = base + "/" + prefix
		}
	}
	w.reopen()
}

// production is a claimed volume at s3://b/p with an evicted, an uploaded and two local segments.
func production(t *testing.T, group string) *world {
	w := newWorld(t, 4)
	w.group, w.claimsExpire = group, true
	w.mountAt("s3://b", "p")
	claimed(w)
	w.remote(0)
	w.do(w.upload("t-0", w.starts[1]))
	return w
}

// copyDisk returns a copy of the backing directory that uses the same store. It is not open.
func (w *world) copyDisk() *world {
	w.t.Helper()
	c := &world{t: w.t, path: w.t.TempDir(), store: w.store, root: -1, group: w.group, claimsExpire: w.claimsExpire, starts: w.starts, logs: w.logs}
	w.do(exec.Command("cp", "-a", w.path+"/.", c.path).Run())
	w.t.Cleanup(c.close)
	return c
}

// forgetLocation closes the volume and makes its disk what a released version leaves.
func (w *world) forgetLocation() {
	w.t.Helper()
	w.close()
	var epoch backing.Epoch
	b, err := os.ReadFile(filepath.Join(w.path, ".tierfs/epoch"))
	w.do(errors.Join(err, json.Unmarshal(b, &epoch)))
	epoch.Location = nil
	b, err = json.Marshal(epoch)
	w.do(err)
	w.write(".tierfs/epoch", b)
}

// claimAsReleased claims the volume under another prefix, as the released versions did by themselves.
func (w *world) claimAsReleased(prefix string) {
	w.t.Helper()
	w.mountAt("s3://b", prefix)
	id := w.v.Owner.Identity()
	b, _ := w.store.Bytes(bucket.OwnerKey("p", id.Name))
	owner, err := bucket.ParseOwner(b)
	w.do(err)
	owner.Instance, owner.Epoch, owner.Nonce = id.Instance, id.Epoch, id.Nonce
	for key, content := range map[string]any{
		w.v.Owner.OwnerKey():             owner,
		w.v.Owner.HeartbeatKey(id.Epoch): bucket.Heartbeat{Volume: id.ID, Instance: id.Instance, Epoch: id.Epoch, Nonce: id.Nonce},
	} {
		b, err := json.Marshal(content)
		w.do(err)
		w.do(storetest.ErrOf(w.store.Put(w.t.Context(), key, objstore.BytesBody(b), objstore.PutOptions{})))
	}
	epoch := backing.Epoch{Epoch: id.Epoch, Nonce: id.Nonce, Claimed: true, Ours: []string{id.Nonce}, HeartbeatEpochs: []uint64{id.Epoch}}
	w.do(backing.WriteJSON(w.v.Disk.State, backing.EpochFile, epoch))
	w.reopen()
}

// cloneOf returns the id of the volume's original, as recorded on the disk.
func (w *world) cloneOf() string {
	w.t.Helper()
	var id backing.Identity
	w.do(backing.ReadJSON(w.v.Disk.State, backing.VolumeFile, &id))
	return id.CloneOf
}

// wantElsewhere checks that the mount is refused for its location, now and later, and writes nothing.
func (w *world) wantElsewhere(words ...string) {
	w.t.Helper()
	writes := w.store.Count("put") + w.store.Count("delete")
	for range 2 {
		err := w.v.Owner.Heartbeat(w.t.Context())
		if !errors.Is(err, ownership.ErrNotOwner) || !errors.Is(err, backing.ErrLocation) || strings.Contains(err.Error(), "restore") {
			w.t.Fatalf("got %v, want a refusal of the location", err)
		}
		for _, word := range words {
			if !strings.Contains(err.Error(), word) {
				w.t.Errorf("%q is not in: %v", word, err)
			}
		}
		time.Sleep(ownership.MissingGrace)
	}
	if w.store.Count("put")+w.store.Count("delete") != writes {
		w.t.Errorf("the mount has written to the store: %v", w.store.Keys())
	}
}

func (w *world) recorded() backing.Location {
	w.t.Helper()
	var epoch backing.Epoch
	w.do(backing.ReadJSON(w.v.Disk.State, backing.EpochFile, &epoch))
	if l := epoch.Location; l != nil {
		return *l
	}
	return backing.Location{}
}

// Omitting the URL, a slash at its end, and turning sharing off or on do not change the location.
func TestSameLocation(t *testing.T) { bubble(t, testSameLocation) }

func testSameLocation(t *testing.T) {
	w := production(t, "c")
	for _, tune := range []func(*Options){
		func(*Options) {},
		func(o *Options) { o.Location = "s3://b/p/" },
		func(o *Options) { o.Location, o.Share = "s3://b/p", membership.Sharing{} },
	} {
		w.tune = tune
		w.reopen()
		claimed(w)
		if got := w.recorded(); !strings.HasPrefix(got.URL, "s3://b/p") || got.Shared != "p/_shared" {
			t.Errorf("recorded: %+v", got)
		}
	}
}

// A volume follows a complete copy of its store: a bucket when asked, a directory by itself.
func TestMovedStore(t *testing.T) { bubble(t, testMovedStore) }

func testMovedStore(t *testing.T) {
	for from, to := range map[string]string{"s3://b": "gs://c", "fs:/old": "fs:/new"} {
		w := newWorld(t, 4)
		w.mountAt(from, "p")
		claimed(w)
		w.remote(0)
		outdated := w.store.Clone()
		w.remote(w.starts[1])
		complete, id := w.store.Clone(), w.v.Owner.Identity().ID

		w.store = outdated
		w.mountAt(to, "p")
		w.wantElsewhere(from + "/p")
		if err := w.v.Owner.Take(t.Context(), false); !errors.Is(err, backing.ErrLocation) || !strings.Contains(err.Error(), "--lost") {
			t.Errorf("an outdated copy at %s: %v", to, err)
		}
		w.store = complete
		w.reopen()
		if !strings.HasPrefix(to, "fs:") {
			w.wantElsewhere("moves the volume")
			w.do(w.v.Owner.Take(t.Context(), false))
			w.reopen()
		}
		claimed(w)
		if w.v.Owner.Identity().ID != id || w.v.Owner.IsClone() || w.recorded().URL != to+"/p" {
			t.Errorf("after the move to %s: %+v", to, w.v.Owner.Identity())
		}
	}
}

// A released volume records a location only where its segments are.
func TestLocationNeedsSegments(t *testing.T) { bubble(t, testLocationNeedsSegments) }

func testLocationNeedsSegments(t *testing.T) {
	w := production(t, "")
	w.forgetLocation()
	w.store = w.store.Clone()
	w.do(w.store.Delete(t.Context(), w.logObjects()...))
	w.mountAt("s3://c", "p")
	claimed(w)
	if got := w.recorded(); got.URL != "" {
		t.Errorf("recorded: %+v", got)
	}
}

// Objects that were copied to another prefix do not make that the location of a released volume:
// its registry still names the old keys.
func TestObjectsCopiedToAnotherPrefix(t *testing.T) { bubble(t, testObjectsCopiedToAnotherPrefix) }

func testObjectsCopiedToAnotherPrefix(t *testing.T) {
	w := production(t, "")
	old := w.store.Keys()
	for _, key := range old {
		b, _ := w.store.Bytes(key)
		w.do(storetest.ErrOf(w.store.Put(t.Context(), "q"+key[1:], objstore.BytesBody(b), objstore.PutOptions{})))
	}
	w.forgetLocation()
	w.mountAt("s3://b", "q")
	w.wantElsewhere(`the prefix "p"`)
	w.do(w.store.Delete(t.Context(), old...))
	w.wantElsewhere(`the prefix "p"`)
}

// A volume whose prefix a released version let change continues, and stays in use under both.
func TestSplitByReleasedVersion(t *testing.T) { bubble(t, testSplitByReleasedVersion) }

func testSplitByReleasedVersion(t *testing.T) {
	w := production(t, "")
	old := w.v.Owner.HeartbeatKey(w.v.Owner.Identity().Epoch)
	w.claimAsReleased("q")
	claimed(w)
	w.reopen()
	w.do(w.store.Delete(t.Context(), old))
	claimed(w)
	if _, ok := w.store.Bytes(old); !ok || w.v.Owner.IsClone() || w.recorded().URL != "s3://b/q" {
		t.Errorf("recorded %+v, the store has %v", w.recorded(), w.store.Keys())
	}
	w.do(unlink(w))
	w.collectAll()
	if n := len(w.logObjects()); n != 1 {
		t.Errorf("%d objects after one of two was deleted", n)
	}
}

// A mistake in the settings of a volume's first mount can be corrected without a fork.
func TestMoveBeforeFirstUpload(t *testing.T) { bubble(t, testMoveBeforeFirstUpload) }

func testMoveBeforeFirstUpload(t *testing.T) {
	w := newWorld(t, 2)
	w.group, w.claimsExpire = "c", true
	w.mountAt("s3://b", "typo")
	claimed(w)
	id := w.v.Owner.Identity().ID
	w.mountAt("s3://b", "p")
	w.wantElsewhere("uploaded nothing yet")
	w.do(w.v.Owner.Take(t.Context(), false))
	if got := w.recorded(); w.v.Owner.Identity().ID != id || w.v.Member.GroupName() != "c" || got.URL != "s3://b/p" {
		t.Errorf("the volume %s is now %s, in the group %q at %+v", id, w.v.Owner.Identity().ID, w.v.Member.GroupName(), got)
	}
}
