package volume

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// A backing directory owns its volume across restarts, but not after a rollback. A copy becomes the
// owner only by taking ownership from the original.
func TestOwner(t *testing.T) { bubble(t, testOwner) }

func testOwner(t *testing.T) {
	w := newWorld(t, 2)
	w.do(w.v.Owner.Check(t.Context()))
	w.do(w.v.Owner.Check(t.Context()))
	w.reopen()
	w.do(w.v.Owner.Check(t.Context()))

	copied := newWorld(t, 0)
	copied.close()
	copied.store = w.store
	for _, f := range []string{"volume", "epoch"} {
		b, err := os.ReadFile(filepath.Join(w.path, ".tierfs", f))
		w.do(err)
		copied.write(filepath.Join(".tierfs", f), b)
	}
	copied.open()
	if err := copied.v.Owner.Check(t.Context()); err == nil {
		t.Fatal("a copy owns the volume")
	}
	w.do(w.v.Owner.Check(t.Context()))
	copied.takeOwnership = true
	copied.reopen()
	w.do(copied.v.Owner.Check(t.Context()))
	if err := w.v.Owner.Check(t.Context()); err == nil {
		t.Fatal("the original still owns the volume")
	}

	old := newWorld(t, 0)
	old.do(old.v.Owner.Check(t.Context()))
	epoch, err := os.ReadFile(filepath.Join(old.path, ".tierfs/epoch"))
	old.do(err)
	for range 2 {
		old.reopen()
		old.do(old.v.Owner.Check(t.Context()))
	}
	old.close()
	old.write(".tierfs/epoch", epoch)
	old.open()
	if err := old.v.Owner.Check(t.Context()); err == nil {
		t.Fatal("a rolled-back source owns the volume")
	}
}

// If the store of a known volume is suddenly empty, it is the wrong store or is not mounted. The
// volume's objects must not count as lost.
func TestAnotherStoreIsNotClaimed(t *testing.T) { bubble(t, testAnotherStoreIsNotClaimed) }

func testAnotherStoreIsNotClaimed(t *testing.T) {
	w := newWorld(t, 2)
	w.do(w.v.Owner.Check(t.Context()))
	right := w.store
	w.store = sim.New(sim.Options{})
	w.reopen()
	if err := w.v.Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) {
		t.Fatalf("got %v, want ErrNotOwner", err)
	}
	if len(w.store.Keys()) != 0 {
		t.Fatal("the empty store was claimed")
	}
	w.store = right
	w.reopen()
	w.do(w.v.Owner.Check(t.Context()))
	w.store, w.takeOwnership = sim.New(sim.Options{}), true
	w.reopen()
	w.do(w.v.Owner.Check(t.Context()))
}

// A disk that was rolled back does not know the last claim in the store. It is refused at every
// mount, not only at the first.
func TestRolledBackDirectoryStaysRefused(t *testing.T) {
	bubble(t, testRolledBackDirectoryStaysRefused)
}

func testRolledBackDirectoryStaysRefused(t *testing.T) {
	w := newWorld(t, 0)
	w.do(w.v.Owner.Check(t.Context()))
	epoch, err := os.ReadFile(filepath.Join(w.path, ".tierfs/epoch"))
	w.do(err)
	w.reopen()
	w.do(w.v.Owner.Check(t.Context()))
	w.close()
	w.write(".tierfs/epoch", epoch)
	for i := range 3 {
		w.open()
		if err := w.v.Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) {
			t.Errorf("mount %d of a rolled-back source: %v", i+1, err)
		}
		w.close()
	}
}

// A snapshot that was taken during the last mount knows that mount's claim. It still counts as
// rolled back once the mount has written another heartbeat.
func TestSnapshotOfRunningMount(t *testing.T) {
	for name, proceed := range map[string]func(*world) error{
		"the next sign": func(w *world) error {
			time.Sleep(ownership.HeartbeatInterval)
			return w.v.Owner.Heartbeat(w.t.Context())
		},
		"an unmount": finalHeartbeat,
	} {
		runInBubble(t, name, func(t *testing.T) {
			w := newWorld(t, 3)
			claimed(w)
			w.remote(0)
			w.do(proceed(w))
			w.reopen()
			claimed(w) // the original backing directory knows its last heartbeat
			epoch, err := os.ReadFile(filepath.Join(w.path, ".tierfs/epoch"))
			w.do(err)
			since := w.ownOrphan(".log")
			w.do(proceed(w))
			w.close()
			w.write(".tierfs/epoch", epoch)
			w.open()
			if _, err := w.v.Sweeper.TombstoneOrphans(t.Context(), []bucket.Upload{since}, later()); !errors.Is(err, ownership.ErrNotOwner) || !strings.Contains(err.Error(), "restore --older") {
				t.Errorf("a sweep of the older state: %v", err)
			}
			w.do(w.v.Owner.Take(t.Context(), false))
			w.reopen()
			if b := w.sweep(since); b != (bucket.OrphanResult{Foreign: 1}) {
				t.Errorf("after it was taken over: %+v", b)
			}
		})
	}
}

// A version without serial numbers drops the stored one when it begins a claim. The backing
// directory stays the owner if that claim has not reached the store.
func TestSerialDroppedByEarlierVersion(t *testing.T) { bubble(t, testSerialDroppedByEarlierVersion) }

func testSerialDroppedByEarlierVersion(t *testing.T) {
	w := newWorld(t, 0)
	claimed(w)
	w.do(finalHeartbeat(w))
	id := w.v.Owner.Identity()
	w.close()
	epoch, err := json.Marshal(backing.Epoch{Epoch: id.Epoch + 1, Nonce: "failed", Claimed: true, Ours: []string{id.Nonce, "failed"}})
	w.do(err)
	w.write(".tierfs/epoch", epoch)
	w.open()
	w.do(w.v.Owner.Check(t.Context()))
}

func finalHeartbeat(w *world) error { return w.v.Owner.FinalHeartbeat(w.t.Context()) }

// movedWorld returns a remounted volume whose last claim was made on another machine.
func movedWorld(t *testing.T) *world {
	w := newWorld(t, 3)
	claimed(w)
	w.remote(0)
	w.reopen()
	w.editOwner(func(rec *bucket.Owner) { rec.Instance, rec.Boot = "another"+rec.Instance, "another" })
	return w
}

// A backing directory on another machine counts as moved if the last heartbeat is old, and as a
// copy if it is recent.
func TestAnotherMachine(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(w *world)
		want error
	}{
		{"a fresh sign", func(*world) {}, ownership.ErrNotOwner},
		{"an old sign", func(w *world) { w.ageHeartbeat(1, bucket.HeartbeatTimeout+time.Minute) }, nil},
		{"no sign", func(w *world) { w.do(w.store.Delete(t.Context(), w.v.Owner.HeartbeatKey(1))) }, nil},
		{"a version without signs", func(w *world) {
			w.editOwner(func(rec *bucket.Owner) { rec.WritesHeartbeats, rec.Fingerprint = false, bucket.Fingerprint{} })
			w.ageHeartbeat(1, bucket.HeartbeatTimeout+time.Minute)
		}, ownership.ErrNotOwner},
		{"the original has claimed it since", func(w *world) {
			w.editOwner(func(rec *bucket.Owner) { rec.Nonce = "since" })
			w.ageHeartbeat(1, bucket.HeartbeatTimeout+time.Minute)
		}, ownership.ErrNotOwner},
	} {
		runInBubble(t, c.name, func(t *testing.T) {
			w := movedWorld(t)
			c.do(w)
			if err := w.v.Owner.Check(t.Context()); !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			if c.want == nil {
				return
			}
			// The operator tells the running mount that the original is gone.
			w.do(w.v.Owner.Take(t.Context(), false))
			w.do(w.v.Owner.Check(t.Context()))
			w.do(w.v.Owner.Err())
		})
	}
}

// ageHeartbeat makes a heartbeat older, by the store's clock.
func (w *world) ageHeartbeat(epoch uint64, age time.Duration) {
	w.t.Helper()
	w.store.Touch(w.v.Owner.HeartbeatKey(epoch), time.Now().Add(-age))
}

func (w *world) editOwner(edit func(*bucket.Owner)) {
	w.t.Helper()
	b, _ := w.store.Bytes(w.v.Owner.OwnerKey())
	rec, err := bucket.ParseOwner(b)
	w.do(err)
	edit(&rec)
	b, err = json.Marshal(rec)
	w.do(err)
	w.do(storetest.ErrOf(w.store.Put(w.t.Context(), w.v.Owner.OwnerKey(), objstore.BytesBody(b), objstore.PutOptions{})))
}

// Each mount leaves one heartbeat, and removes that of the previous mount.
func TestOneHeartbeat(t *testing.T) { bubble(t, testOneHeartbeat) }

func testOneHeartbeat(t *testing.T) {
	w := newWorld(t, 0)
	for range 3 {
		w.do(w.v.Owner.Heartbeat(t.Context()))
		w.do(w.v.Owner.Heartbeat(t.Context()))
		var signs []string
		for _, key := range w.store.Keys() {
			if strings.Contains(key, "/.tierfs/") {
				signs = append(signs, key)
			}
		}
		if !slices.Equal(signs, []string{w.v.Owner.HeartbeatKey(w.v.Owner.Identity().Epoch)}) {
			t.Errorf("heartbeats: %v", signs)
		}
		w.reopen()
	}
}

// A mount keeps checking for a missing owner object. It becomes the owner if the object reappears,
// and recreates an object that a cleanup has deleted.
func TestMissingOwnerComesBack(t *testing.T) { bubble(t, testMissingOwnerComesBack) }

func testMissingOwnerComesBack(t *testing.T) {
	w := newWorld(t, 3)
	claimed(w)
	w.do(w.upload("t-0", 0))
	w.reopen()
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if key == w.v.Owner.OwnerKey() && op == "head" {
			return objstore.ErrNotFound
		}
		return nil
	})
	if err := w.v.Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) {
		t.Fatalf("got %v, want ErrNotOwner", err)
	}
	w.store.SetHook(nil)
	w.do(w.v.Owner.Check(t.Context()))
	w.do(w.v.Owner.Err())

	w.do(w.store.Delete(t.Context(), w.v.Owner.OwnerKey()))
	if err := w.v.Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) {
		t.Fatalf("got %v, want ErrNotOwner", err)
	}
	time.Sleep(ownership.MissingGrace)
	w.do(w.v.Owner.Check(t.Context()))
	w.do(w.v.Owner.Err())
}

// Taking ownership is refused if the store has none of the remote segments, unless they are
// declared lost.
func TestWrongStoreIsNotTakenOver(t *testing.T) { bubble(t, testWrongStoreIsNotTakenOver) }

func testWrongStoreIsNotTakenOver(t *testing.T) {
	w := newWorld(t, 3)
	claimed(w)
	w.remote(0)
	right := w.store
	w.store, w.takeOwnership = sim.New(sim.Options{}), true
	w.reopen()
	heads := w.store.Count("head")
	for _, err := range []error{w.v.Owner.Check(t.Context()), w.v.Owner.Take(t.Context(), false)} {
		if !errors.Is(err, ownership.ErrNotOwner) || !strings.Contains(err.Error(), "--lost") {
			t.Errorf("got %v, want a refusal that names --lost", err)
		}
	}
	if n := len(w.store.Keys()); n != 0 || w.store.Count("head")-heads > 2*(1+objectSampleSize) {
		t.Errorf("%d objects and %d requests in the wrong store", n, w.store.Count("head")-heads)
	}
	wrong := w.store
	w.store = right
	w.reopen()
	w.do(w.v.Owner.Check(t.Context()))
	w.store, w.takeOwnership = wrong, false
	w.reopen()
	w.do(w.v.Owner.Take(t.Context(), true))
}

// A new volume can take the name of a volume whose disk was replaced, and touches none of the old
// objects. It cannot take the name of a running volume.
func TestNameOfAnotherVolume(t *testing.T) { bubble(t, testNameOfAnotherVolume) }

func testNameOfAnotherVolume(t *testing.T) {
	named := func(o *Options) { o.Name = "orders" }
	old := newWorld(t, 3)
	old.tune = named
	old.close()
	old.do(os.RemoveAll(filepath.Join(old.path, backing.StateDir)))
	old.open()
	claimed(old)
	old.remote(0)

	w := newWorld(t, 3)
	w.close()
	w.do(os.RemoveAll(filepath.Join(w.path, backing.StateDir)))
	w.tune, w.store = named, old.store
	w.open()
	for _, err := range []error{w.v.Owner.Check(t.Context()), w.v.Owner.Take(t.Context(), false)} {
		if !errors.Is(err, ownership.ErrNotOwner) || !strings.Contains(err.Error(), old.v.Owner.Identity().ID) || strings.Contains(err.Error(), "take-ownership") {
			t.Errorf("the other volume is running, but: %v", err)
		}
	}
	old.ageHeartbeat(1, bucket.HeartbeatTimeout+time.Minute)
	if err := w.v.Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) || !strings.Contains(err.Error(), "take-ownership") || !strings.Contains(err.Error(), "4 objects") {
		t.Errorf("it does not say what is there and what to do: %v", err)
	}
	w.takeOwnership = true
	w.reopen()
	w.do(w.v.Owner.Check(t.Context()))
	w.remote(0)
	if n := len(w.logObjects()); n != 2 {
		t.Errorf("%d segments, want that of the old one and that of the new one", n)
	}
	old.wantContent(old.dir("t-0"), name(0), old.logs[0])
	if err := old.v.Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) {
		t.Errorf("the old one: %v", err)
	}
}

// The setting that once made a mount the owner does not take the volume back from a later owner.
func TestTakingIsForTheFirstClaim(t *testing.T) { bubble(t, testTakingIsForTheFirstClaim) }

func testTakingIsForTheFirstClaim(t *testing.T) {
	w := newWorld(t, 0)
	w.takeOwnership = true
	w.reopen()
	claimed(w)
	w.editOwner(func(rec *bucket.Owner) { rec.Nonce, rec.Epoch, rec.Instance = "other", 9, "m/f/h" })
	for range 2 {
		if err := w.v.Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) {
			t.Errorf("got %v, want ErrNotOwner", err)
		}
	}
	w.takeOver(nil)
	if err := w.v.Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) {
		t.Errorf("the successor: %v, want ErrNotOwner", err)
	}
}
