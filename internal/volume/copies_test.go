package volume

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

func flipBit(b []byte) []byte { b[len(b)/2] ^= 1; return b }

// stem returns the key stem of the upload that the first segment's marker refers to.
func (w *world) stem() bucket.Stem {
	w.t.Helper()
	key, err := w.v.registry.Key(w.segment("t-0", 0).Record, "")
	w.do(err)
	return bucket.Stem(key)
}

func (w *world) hasKey(key string) bool { return slices.Contains(w.store.Keys(), key) }

// readsFirst reads the evicted first segment through the cache.
func (w *world) readsFirst() error {
	w.t.Helper()
	f := w.segment("t-0", 0).File
	f.ensureUse().read.Cold.Forget()
	b, err := coldBytes(w.t, f)
	if err == nil && !bytes.Equal(b, w.logs[0]) {
		w.t.Fatal("a read returned wrong bytes")
	}
	return err
}

// repairCopies runs the queued repairs, as if the given time had passed.
func (w *world) repairCopies(after time.Duration) {
	w.v.Repairer.Repair(w.t.Context(), time.Now().Add(after))
}

// twoCopies returns two replicas that have evicted their first segment, each to its own upload.
func twoCopies(t *testing.T) (w, other *world) {
	t.Helper()
	all := replicas(t, 2, 2)
	w, other = all[0], all[1]
	sharing(other)
	w.remote(0)
	w.store.Archive(w.stem().Log(), true) // so that it is not adopted
	other.remote(0)
	w.store.Archive(w.stem().Log(), false)
	other.collectAll()
	if w.stem() == other.stem() || refs(w.store) != 2 {
		t.Fatalf("the store has %v", w.store.Keys())
	}
	cached(w, t.TempDir(), nil)
	return w, other
}

var uploadFaults = map[string]func(w *world){
	"missing":   func(w *world) { w.do(w.store.Delete(w.t.Context(), w.stem().Log(), w.stem().Sidecar())) },
	"archived":  func(w *world) { w.store.Archive(w.stem().Log(), true) },
	"flipped":   func(w *world) { w.store.Corrupt(w.stem().Log(), flipBit) },
	"truncated": func(w *world) { w.store.Corrupt(w.stem().Log(), func(b []byte) []byte { return b[:len(b)/2] }) },
}

// The first read after the fault succeeds. The replica then has its own reference on the other
// copy, and the unusable upload is deleted with its marker.
func TestReaderSwitchesCopy(t *testing.T) {
	for fault, apply := range uploadFaults {
		runInBubble(t, fault, func(t *testing.T) {
			w, other := twoCopies(t)
			old, good := w.stem(), other.stem()
			apply(w)
			puts := w.store.Count("put")
			w.do(w.readsFirst())
			if w.store.Count("put") != puts {
				t.Error("a read wrote to the store")
			}
			w.repairCopies(0)
			if marked := w.hasKey(old.Bad()); marked != (fault == "flipped") {
				t.Errorf("marked: %v", marked)
			}
			other.do(unlink(other))
			other.collectAll()
			cached(w, t.TempDir(), nil)
			w.collectAll()
			if w.stem() != good {
				t.Errorf("the marker names %s, not %s", w.stem(), good)
			}
			w.do(w.readsFirst())
			for _, key := range w.store.Keys() {
				if strings.HasPrefix(key, string(old)) {
					t.Errorf("%s is left", key)
				}
			}
		})
	}
}

func TestRehydrationUsesAnotherCopy(t *testing.T) {
	for fault, apply := range uploadFaults {
		runInBubble(t, fault, func(t *testing.T) {
			w, other := twoCopies(t)
			apply(w)
			w.do(rehydrate(w))
			w.wantContent(w.dir("t-0"), name(0), w.logs[0])
			w.repairCopies(0)
			if fault == "archived" {
				w.wantRefused(w.evict("t-0", 0), status.ReasonArchived)
				return
			}
			w.remote(0)
			if w.stem() != other.stem() {
				t.Errorf("the marker names %s", w.stem())
			}
		})
	}
}

// One replica has evicted the only upload, and finds it damaged. The others evict nothing against
// it. One of them uploads it again, and all end up with that copy.
func TestMarkedUploadIsReplaced(t *testing.T) { bubble(t, testMarkedUploadIsReplaced) }

func testMarkedUploadIsReplaced(t *testing.T) {
	all := replicas(t, 3, 2)
	w := all[0]
	w.remote(0)
	uploaded(all[1])
	uploaded(all[2])
	cached(w, t.TempDir(), nil)
	old := w.stem()
	w.store.Corrupt(old.Log(), flipBit)
	if err := w.readsFirst(); !errors.Is(err, objstore.ErrBadObject) {
		t.Fatal(err)
	}
	w.repairCopies(0)
	for _, local := range all[1:] {
		local.wantRefused(local.evict("t-0", 0), status.ReasonLost)
		local.remote(0) // the claim of the damaged upload has not expired yet
		local.collectAll()
	}
	w.do(w.readsFirst())
	w.repairCopies(2 * suspectBackoff)
	w.collectAll()
	if logs := w.logObjects(); len(logs) != 1 || logs[0] == old.Log() || w.hasKey(old.Bad()) || refs(w.store) != 3 {
		t.Errorf("the store has %v", w.store.Keys())
	}
}

// With upload verification, a replica that refuses an upload also marks it for the others.
func TestRefusedUploadIsMarked(t *testing.T) { bubble(t, testRefusedUploadIsMarked) }

func testRefusedUploadIsMarked(t *testing.T) {
	all := replicas(t, 2, 2)
	uploaded(all[0])
	w := all[1]
	sharing(w)
	w.store.Corrupt(all[0].stem().Log(), flipBit)
	verified, err := w.v.Transfers.Verify(t.Context(), w.partition("t-0"), w.segment("t-0", 0))
	w.do(err)
	w.do(verified.FindOrClaim(t.Context()))
	u, err := verified.Begin()
	w.do(err)
	defer u.Close()
	w.do(u.Reference(t.Context(), func(context.Context, UploadObject) error { return objstore.ErrChecksum }))
	w.repairCopies(0)
	if !w.hasKey(all[0].stem().Bad()) {
		t.Errorf("the store has %v", w.store.Keys())
	}
}

// noisy damages the first GETs of segments in transit, each at another byte.
type noisy struct {
	objstore.Store
	left int
}

func (n *noisy) GetRange(ctx context.Context, key string, off, size int64) (io.ReadCloser, error) {
	body, err := n.Store.GetRange(ctx, key, off, size)
	if err != nil || n.left == 0 || !strings.HasSuffix(key, bucket.LogSuffix) {
		return body, err
	}
	defer body.Close()
	b, err := io.ReadAll(body)
	b[n.left] ^= 1
	n.left--
	return io.NopCloser(bytes.NewReader(b)), err
}

func TestDamageInTransitIsNotMarked(t *testing.T) { bubble(t, testDamageInTransitIsNotMarked) }

func testDamageInTransitIsNotMarked(t *testing.T) {
	for _, damagedReads := range []int{2, 100} {
		w, _ := twoCopies(t)
		own := w.stem()
		w.store.Corrupt(own.Log(), flipBit)
		w.do(w.readsFirst())
		w.store.Corrupt(own.Log(), flipBit)
		w.v.Member.Group.Store = bucket.Plain(&noisy{w.store, damagedReads})
		w.repairCopies(0)
		if w.hasKey(own.Bad()) || w.stem() != own {
			t.Errorf("%d damaged reads: the marker names %s, and the store has %v", damagedReads, w.stem(), w.store.Keys())
		}
	}
}

// An archived upload can be restored. It is not released for a copy that turns out to be damaged.
func TestReplacementIsVerified(t *testing.T) { bubble(t, testReplacementIsVerified) }

func testReplacementIsVerified(t *testing.T) {
	w, other := twoCopies(t)
	own := w.stem()
	uploadFaults["archived"](w)
	other.store.Corrupt(other.stem().Log(), flipBit)
	w.v.Repairer.suspect(w.segment("t-0", 0).File, w.segment("t-0", 0).Record, w.segment("t-0", 0).Record, false)
	w.repairCopies(0)
	if w.stem() != own || !w.hasKey(other.stem().Bad()) {
		t.Errorf("the marker names %s, and the store has %v", w.stem(), w.store.Keys())
	}
}

func TestSwitchIsRetried(t *testing.T) { bubble(t, testSwitchIsRetried) }

func testSwitchIsRetried(t *testing.T) {
	w, other := twoCopies(t)
	uploadFaults["missing"](w)
	w.do(w.readsFirst())
	w.do(w.v.Owner.Check(t.Context()))
	w.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "put" {
			return objstore.ErrTransient
		}
		return nil
	})
	next := w.v.Repairer.Repair(t.Context(), time.Now())
	w.store.SetHook(nil)
	w.v.Repairer.Repair(t.Context(), next)
	w.collectAll()
	if w.stem() != other.stem() || refs(w.store) != 2 {
		t.Errorf("the marker names %s, and the store has %v", w.stem(), w.store.Keys())
	}
}

// After a crash at any step, the marker names an upload on which the volume has a reference, and
// no other reference is left.
func TestCrashSwitchCopy(t *testing.T) { bubble(t, testCrashSwitchCopy) }

func testCrashSwitchCopy(t *testing.T) {
	var steps []string
	for i := -1; i < len(steps); i++ {
		w, _ := twoCopies(t)
		uploadFaults["flipped"](w)
		w.do(w.v.Owner.Check(t.Context()))
		w.do(w.readsFirst())
		if i < 0 {
			w.step = func(s string) { steps = append(steps, s) }
			w.repairCopies(0)
			continue
		}
		w.crashAt(i, func() { w.repairCopies(0) })
		cached(w, t.TempDir(), nil)
		w.collectAll()
		if !w.hasKey(w.stem().Ref(w.segment("t-0", 0).Record.RefID)) || refs(w.store) != 2 {
			t.Errorf("after %s the store has %v", steps[i], w.store.Keys())
		}
		w.do(w.readsFirst())
	}
	if !slices.Contains(steps, "switch:intent-gone") {
		t.Errorf("steps: %v", steps)
	}
}

// The start file still serves a startup of the broker after a switch.
func TestSwitchKeepsStartFile(t *testing.T) { bubble(t, testSwitchKeepsStartFile) }

func testSwitchKeepsStartFile(t *testing.T) {
	all := replicas(t, 2, 3)
	for _, w := range all {
		sharing(w)
		remoteInTransaction(w)
		w.store.Archive(w.logObjects()[0], true)
	}
	w := all[0]
	s := w.segment("t-0", 0)
	for _, key := range w.logObjects() {
		w.store.Archive(key, false)
	}
	if done, err := w.v.Repairer.replaceUpload(t.Context(), s.File, s.Record, remote.Missing); !done || err != nil {
		t.Fatal(done, err)
	}
	cached(w, t.TempDir(), nil)
	w.do(w.store.Delete(t.Context(), w.logObjects()...))
	w.do(w.readsAtStartup())
}

// tracedSwitches switch an evicted segment to a second copy, which is usable or has been deleted.
func tracedSwitches() []tracedOperation {
	prepare := func(w *world) {
		sharing(w)
		remoteOnly(w)
		w.store.Archive(w.stem().Log(), true)
		uploadedElsewhere(w)
	}
	run := func(deleted bool) func(*world) error {
		return func(w *world) error {
			s := w.segment("t-0", 0)
			copies, err := w.v.reader.CopiesOf(s.Record)
			w.do(err)
			next, _, err := copies.Replacement(w.t.Context(), s.Record, remote.Archived)
			w.do(err)
			if deleted {
				next.UploadID++ // no upload has this id
			}
			if err := w.v.Repairer.switchCopy(w.t.Context(), copies, s.File, s.Record, next); errors.Is(err, share.ErrNotAdoptable) != deleted {
				return errors.Join(err, errors.New("the switch had the wrong result"))
			}
			return nil
		}
	}
	return []tracedOperation{
		{name: "switch copy", prepare: prepare, run: run(false)},
		{name: "switch to a deleted copy", prepare: prepare, run: run(true)},
	}
}
