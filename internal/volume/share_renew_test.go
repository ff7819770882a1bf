package volume

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/metrics/status"
)

// A mount that takes ownership of its volume renews every reference before it evicts anything,
// because the previous owner may still release the old references.
func TestReferencesAreRenewed(t *testing.T) { bubble(t, testReferencesAreRenewed) }

func testReferencesAreRenewed(t *testing.T) {
	all := replicas(t, 2, 3)
	w := all[0]
	w.remote(0)
	w.do(w.upload("t-0", w.starts[1]))
	all[1].remote(0)
	w.do(w.v.Owner.Check(t.Context()))
	old, _ := w.segment("t-0", 0).File.Record()
	w.do(w.v.owned.NoteTakeover(time.Now()))
	w.reopen()
	w.wantRefused(w.evict("t-0", w.starts[1]), status.ReasonRenewing)
	w.do(w.v.Renewer.Renew(t.Context()))
	now, _ := w.segment("t-0", 0).File.Record()
	if now.RefID == old.RefID || now.UploadID != old.UploadID {
		t.Errorf("record %+v, was %+v", now, old)
	}
	reg, err := w.v.registry.Lookup(old)
	w.do(err)
	w.do(w.store.Delete(t.Context(), bucket.Stem(reg.Stem(old)).Ref(old.RefID))) // as the previous owner would
	all[1].do(all[1].delete(all[1].dir("t-0"), name(0)))
	all[1].collectAll()
	w.collectAll()
	w.do(w.upload("t-0", w.starts[1]))
	w.do(w.evict("t-0", w.starts[1]))
	w.reopen()
	for _, start := range w.starts[:2] {
		w.wantContent(w.dir("t-0"), name(start), w.logs[start])
	}
	w.do(w.v.Renewer.Renew(t.Context()))
	if again, _ := w.segment("t-0", 0).File.Record(); again != now || len(w.listBacking(".tierfs/intents"))+len(w.listBacking(".tierfs/tombstones")) > 0 {
		t.Errorf("it is done twice: %+v, intents %v, tombstones %v", again, w.listBacking(".tierfs/intents"), w.listBacking(".tierfs/tombstones"))
	}
}

// An error after the marker was replaced does not give up the reference that the marker has now.
func TestLateErrorKeepsRenewedReference(t *testing.T) { bubble(t, testLateErrorKeepsRenewedReference) }

func testLateErrorKeepsRenewedReference(t *testing.T) {
	w := replicas(t, 1, 3)[0]
	w.remote(0)
	w.do(w.v.Owner.Check(t.Context()))
	old, _ := w.segment("t-0", 0).File.Record()
	w.do(w.v.owned.NoteTakeover(time.Now()))
	w.reopen()
	w.step = func(step string) {
		if step == "renew:beside" { // the step then fails to remove the file
			w.do(os.Remove(filepath.Join(w.path, "t-0", backing.UploadedName(name(0)))))
		}
	}
	if err := w.v.Renewer.Renew(t.Context()); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("the renewal returns %v", err)
	}
	if got := w.listBacking(".tierfs/tombstones"); !slices.Equal(got, []string{backing.UploadFile(old)}) {
		t.Errorf("the tombstones are %v, and the old marker is %s", got, backing.UploadFile(old))
	}
}

// A deletion notice of the previous owner does not block the renewal, and with it all evictions.
// The object gets a new reference.
func TestMarkedObjectIsReferencedAgain(t *testing.T) { bubble(t, testMarkedObjectIsReferencedAgain) }

func testMarkedObjectIsReferencedAgain(t *testing.T) {
	w := replicas(t, 2, 3)[0]
	w.remote(0)
	w.do(w.v.Owner.Check(t.Context()))
	old, _ := w.segment("t-0", 0).File.Record()
	reg, err := w.v.registry.Lookup(old)
	w.do(err)
	last := share.Group{Store: bucket.Plain(w.store), Volume: w.v.Member.Group.Volume}
	_, err = last.Release(t.Context(), &share.Release{Upload: bucket.Stem(reg.Stem(old)), RefID: old.RefID})
	w.do(err)
	w.do(w.v.owned.NoteTakeover(time.Now()))
	w.reopen()
	w.do(w.v.Renewer.Renew(t.Context()))
	w.collectAll()
	w.remote(w.starts[1])
	w.wantContent(w.dir("t-0"), name(0), w.logs[0])
}

// A directory that the broker is deleting takes no new reference. No manifest names one yet, so a
// restore would conclude from it that the volume has the partition again.
func TestRemovedPartitionTakesNoReference(t *testing.T) {
	const removed = "t-0.0123456789abcdef0123456789abcdef-delete"
	for name, trigger := range map[string]func(w *world){
		"renewal": func(w *world) {
			w.do(w.v.owned.NoteTakeover(time.Now()))
			w.reopen()
			w.do(w.v.Renewer.Renew(w.t.Context()))
		},
		"repair": func(w *world) {
			s := w.segment(removed, 0)
			key, err := w.v.registry.Key(s.Record, bucket.LogSuffix)
			w.do(err)
			w.do(w.store.Delete(w.t.Context(), key))
			w.v.Repairer.suspect(s.File, s.Record, s.Record, false)
			w.repairCopies(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w, _ := twoCopies(t)
				before := w.segment("t-0", 0).Record
				w.do(w.v.Namespace.Rename(w.dir("."), "t-0", w.dir("."), removed, 0))
				trigger(w)
				if now := w.segment(removed, 0).Record; now != before {
					t.Errorf("the marker has changed from %+v to %+v", before, now)
				}
			})
		})
	}
}

func TestInterruptedEvictionAwaitsRenewal(t *testing.T) {
	bubble(t, testInterruptedEvictionAwaitsRenewal)
}

func testInterruptedEvictionAwaitsRenewal(t *testing.T) {
	w := replicas(t, 1, 3)[0]
	evicting(w)
	w.segment("t-0", 0).File.ensureTransfer().evicting = false // as if the eviction had failed
	w.do(w.v.owned.NoteTakeover(time.Now()))
	w.wantRefused(w.evict("t-0", 0), status.ReasonRenewing)

	w.do(w.v.Renewer.Renew(t.Context()))
	w.wantState("t-0", 0, Local)
	w.remote(0)
	w.reopen()
	w.wantContent(w.dir("t-0"), name(0), w.logs[0])
}
