package volume

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
)

// orphan puts an unreferenced upload into the store, and returns its entry in a listing.
func (w *world) orphan(prefix string, inc marker.Incarnation, suffixes ...string) bucket.Upload {
	w.t.Helper()
	rec := marker.Marker{Incarnation: inc, Start: 77, UploadID: marker.NewUploadID()}
	u := bucket.Upload{Prefix: prefix, Record: rec, Newest: time.Now(), Suffixes: suffixes, Sizes: make([]int64, len(suffixes))}
	for _, suffix := range suffixes {
		w.do(storetest.ErrOf(w.store.Put(w.t.Context(), bucket.Registration{Prefix: prefix}.Key(rec, suffix), objstore.BytesBody([]byte("x")), objstore.PutOptions{})))
	}
	return u
}

// ownOrphan is orphan for the partition t-0.
func (w *world) ownOrphan(suffixes ...string) bucket.Upload {
	inc := w.partition("t-0").state.ID()
	return w.orphan(w.v.registry.All()[inc].Prefix, inc, suffixes...)
}

// later returns a time that is after the creation of all objects.
func later() time.Time { return time.Now().Add(time.Hour) }

func (w *world) sweep(all ...bucket.Upload) bucket.OrphanResult {
	w.t.Helper()
	b, err := w.v.Sweeper.TombstoneOrphans(w.t.Context(), all, later())
	w.do(err)
	return b
}

// withOrphan sets up an orphan for the crash tests of a sweep.
func withOrphan(w *world)     { w.ownOrphan(".log", ".index") }
func withLostOrphan(w *world) { w.lostOrphan() }

// sweepAll sweeps all objects of the volume. They count as a day old, as a real sweep requires. Objects
// from just before a crash would stay.
func sweepAll(w *world) error {
	written := time.Now().Add(-24 * time.Hour)
	dir := "p/" + w.v.Owner.Identity().Name
	var all []bucket.Upload
	for _, key := range w.store.Keys() {
		if k, ok := bucket.ParseKey(dir, key); ok && k.Suffix == bucket.LogSuffix {
			rec := marker.Marker{Incarnation: k.Incarnation, Start: k.Start, UploadID: k.Upload}
			all = append(all, bucket.Upload{Prefix: k.RegistrationPrefix(dir), Record: rec, Newest: written, Suffixes: []string{k.Suffix}, Sizes: []int64{1}})
		}
	}
	_, err := w.v.Sweeper.TombstoneOrphans(w.t.Context(), all, later())
	return err
}

func sweptAgain(w *world) []outcome {
	w.do(sweepAll(w))
	return whole(w)
}

func (w *world) lostOrphan() bucket.Upload {
	inc := marker.NewIncarnation()
	return w.orphan(bucket.PartitionKey("p", w.v.Owner.Name(), "gone-0", inc), inc, ".log")
}

// An orphan gets a tombstone, and all its objects are deleted. A forgotten partition leaves no
// registry entry.
func TestSweep(t *testing.T) { bubble(t, testSweep) }

func testSweep(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(w.starts[0])
	one, lost := w.ownOrphan(".log", ".index", ".timeindex"), w.lostOrphan()
	if b := w.sweep(one, lost); b.Uploads != 2 || b.Held+b.Foreign != 0 {
		t.Fatalf("%+v", b)
	}
	if b := w.sweep(one); b != (bucket.OrphanResult{}) {
		t.Errorf("what has a tombstone is swept again: %+v", b)
	}
	w.collectAll()
	if got, want := w.logObjects(), w.liveObjects(); strings.Join(got, " ") != strings.Join(want, " ") || len(w.listBacking(".tierfs/partitions")) != 1 {
		t.Errorf("the store has %v, named are %v; registry %v", got, want, w.listBacking(".tierfs/partitions"))
	}
	for _, key := range w.store.Keys() {
		if strings.Contains(key, one.Record.UploadID.String()) {
			t.Errorf("%s is left", key)
		}
	}
}

// listed returns the entry in a listing for a marker's upload.
func (w *world) listed(rec marker.Marker) bucket.Upload {
	return bucket.Upload{Prefix: w.v.registry.All()[rec.Incarnation].Prefix, Record: rec, Suffixes: []string{".log"}, Sizes: []int64{rec.Size}}
}

// A sweep keeps the uploads that a marker, an intent or an open handle references, whatever the
// listing says. It also keeps recent uploads, and those in an unknown format.
func TestSweepKeeps(t *testing.T) { bubble(t, testSweepKeeps) }

func testSweepKeeps(t *testing.T) {
	w := newWorld(t, 4)
	w.remote(w.starts[0])
	w.do(w.upload("t-0", w.starts[1]))
	remoteRec, uploadedRec := w.segment("t-0", w.starts[0]).Record, w.segment("t-0", w.starts[1]).Record
	u, err := w.v.Transfers.Prepare(t.Context(), w.partition("t-0"), w.segment("t-0", w.starts[2]))
	w.do(err)
	defer u.Close()
	strange := w.ownOrphan(".log", ".frames")
	if b := w.sweep(w.listed(remoteRec), w.listed(uploadedRec), w.listed(u.Record), strange); b != (bucket.OrphanResult{Foreign: 1}) {
		t.Errorf("%+v", b)
	}
	w.do(w.v.Namespace.Rename(w.dir("t-0"), name(w.starts[0]), w.dir("t-0"), name(w.starts[0])+".deleted", 0))
	if b := w.sweep(w.listed(remoteRec)); b != (bucket.OrphanResult{}) {
		t.Errorf("a renamed segment: %+v", b)
	}
	b, err := w.v.Sweeper.TombstoneOrphans(t.Context(), []bucket.Upload{w.ownOrphan(".log")}, time.Now().Add(-time.Hour))
	if err != nil || b != (bucket.OrphanResult{}) {
		t.Errorf("a young one: %+v, %v", b, err)
	}
	if len(w.v.Deletions.Pending()) != 0 {
		t.Errorf("tombstones %v", w.v.Deletions.Pending())
	}
}

// A hole or a quarantined segment protects the uploads of its partition, and those of unknown
// partitions.
func TestSweepReferenced(t *testing.T) {
	for name, breakIt := range map[string]func(w *world){
		"hole": func(w *world) {
			w.do(os.Remove(filepath.Join(w.path, "t-0", backing.RemoteName(name(w.starts[0])))))
		},
		"quarantine": func(w *world) {
			w.do(os.Truncate(filepath.Join(w.path, "t-0", backing.RemoteName(name(w.starts[0]))), 0))
		},
		"a marker that was set aside and cannot be read": func(w *world) {
			w.write("t-0/"+backing.TwinPrefix+backing.RemoteName(name(w.starts[0])), []byte("?"))
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			w := newWorld(t, 3)
			w.remote(w.starts[0])
			breakIt(w)
			w.reopen()
			if b := w.sweep(w.ownOrphan(".log")); b != (bucket.OrphanResult{Held: 1}) {
				t.Errorf("%+v", b)
			}
			if b := w.sweep(w.lostOrphan()); b != (bucket.OrphanResult{Held: 1}) && !strings.HasPrefix(name, "a marker") {
				t.Errorf("of a lost partition: %+v", b)
			}
		})
	}
}

// A mount that is not the owner sweeps nothing.
func TestSweepNotOwner(t *testing.T) { bubble(t, testSweepNotOwner) }

func testSweepNotOwner(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(w.starts[0])
	w.do(w.v.Owner.Check(t.Context()))
	w.store.Corrupt(w.v.Owner.OwnerKey(), func(b []byte) []byte {
		return []byte(strings.Replace(string(b), w.v.Owner.Identity().Nonce, "another", 1))
	})
	if _, err := w.v.Sweeper.TombstoneOrphans(t.Context(), []bucket.Upload{w.ownOrphan(".log")}, later()); !errors.Is(err, ownership.ErrNotOwner) || len(w.v.Deletions.Pending()) > 0 {
		t.Errorf("%v, tombstones %v", err, w.v.Deletions.Pending())
	}
}

// After an operator has taken ownership, older objects are kept, because this backing directory may
// be an older state that does not know them.
func TestSweepAfterTakeover(t *testing.T) { bubble(t, testSweepAfterTakeover) }

func testSweepAfterTakeover(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(w.starts[0])
	w.do(w.v.Owner.Check(t.Context()))
	unknown := w.ownOrphan(".log")
	w.store.Corrupt(w.v.Owner.OwnerKey(), func(b []byte) []byte {
		return []byte(strings.Replace(string(b), w.v.Owner.Identity().Nonce, "another", 1))
	})
	w.do(w.v.Owner.Take(t.Context(), false))
	w.reopen()
	claimed(w)
	time.Sleep(time.Second) // the next orphan is newer than the takeover and the claim
	if b := w.sweep(unknown, w.ownOrphan(".log")); b != (bucket.OrphanResult{Foreign: 1, Uploads: 1, Bytes: b.Bytes}) {
		t.Errorf("%+v", b)
	}
}

// Wherever a crash interrupts taking ownership, no later mount sweeps the previous owner's uploads.
func TestSweepAfterCrashedTakeover(t *testing.T) {
	for _, step := range []string{"housekeeping:note", "epoch:local", "sign:store", "epoch:store", "epoch:claimed"} {
		for _, at := range []string{step, step + ":done"} {
			runInBubble(t, at, func(t *testing.T) {
				w := newWorld(t, 3)
				remoteOnly(w)
				claimed(w)
				unknown := w.ownOrphan(".log")
				w.editOwner(func(rec *bucket.Owner) { rec.Nonce = "another" })
				w.reopen()
				w.crashIn(at, func() { _ = w.v.Owner.Take(t.Context(), false) })
				w.reopen()
				if errors.Is(w.v.Owner.Check(t.Context()), ownership.ErrNotOwner) {
					w.do(w.v.Owner.Take(t.Context(), false))
				}
				if b := w.sweep(unknown); b != (bucket.OrphanResult{Foreign: 1}) {
					t.Errorf("%+v", b)
				}
			})
		}
	}
}

// Another volume may have used a configured name before. Objects of unknown partitions are kept,
// because they may be the last copy of that volume's data.
func TestSweepNamedVolume(t *testing.T) { bubble(t, testSweepNamedVolume) }

func testSweepNamedVolume(t *testing.T) {
	w := newWorld(t, 3)
	w.close()
	w.do(os.RemoveAll(filepath.Join(w.path, ".tierfs")))
	w.tune = func(o *Options) { o.Name = "kafka-1" }
	w.open()
	w.remote(w.starts[0])
	if b := w.sweep(w.lostOrphan(), w.ownOrphan(".log")); b.Foreign != 1 || b.Uploads != 1 {
		t.Errorf("%+v", b)
	}
}

// A sweep does not exceed the configured number of pending deletions for a partition.
func TestSweepPending(t *testing.T) { bubble(t, testSweepPending) }

func testSweepPending(t *testing.T) {
	w := newWorld(t, 3)
	w.tune = func(o *Options) { o.DeletePending = 2 }
	w.reopen()
	w.remote(w.starts[0])
	if b := w.sweep(w.ownOrphan(".log"), w.ownOrphan(".log"), w.ownOrphan(".log")); b.Uploads != 2 || b.Held != 1 {
		t.Errorf("%+v", b)
	}
}

// Stored reports the objects that the segments' markers refer to, even after the segments have
// moved.
func TestStored(t *testing.T) { bubble(t, testStored) }

func testStored(t *testing.T) {
	w := newWorld(t, 4)
	w.remote(w.starts[0])
	w.do(w.upload("t-0", w.starts[1]))
	inc := w.partition("t-0").state.ID()
	s := w.v.Sweeper.View()
	got := s.Named(inc)
	if len(got) != 2 || got[0].Start != w.starts[0] || got[0].Local || got[1].Start != w.starts[1] || !got[1].Local {
		t.Errorf("%+v", got)
	}
	if again, err := s.DiscardUpload(got[0].Marker); again || err != nil {
		t.Errorf("a remote segment was given up: %v", err)
	}
	again, err := s.DiscardUpload(got[1].Marker)
	w.wantState("t-0", w.starts[1], Local)
	if !again || err != nil {
		t.Errorf("an uploaded one was not: %v", err)
	}
	w.do(os.Remove(filepath.Join(w.path, "t-0", backing.PartitionFile)))
	w.reopen()
	w.do(w.upload("t-0", w.starts[1]))
	s = w.v.Sweeper.View()
	if got := s.Named(inc); len(got) != 1 || got[0].Start != w.starts[0] {
		t.Errorf("after a new incarnation: %+v", got)
	}
	if dirs := s.Dirs(); len(dirs) != 1 || dirs[0] != "p/"+w.v.Owner.Name() {
		t.Errorf("%v", dirs)
	}
}
