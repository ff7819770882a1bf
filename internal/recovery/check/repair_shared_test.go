package check

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
)

// newShared is like newRepaired with shared segments that another volume has uploaded.
func newShared(t *testing.T) (*deepChecked, bucket.Registration) {
	t.Helper()
	return newSharedIn(t, "orders-0")
}

// newSharedIn is newShared with the objects in the folder of the given partition.
func newSharedIn(t *testing.T, name string) (d *deepChecked, reg bucket.Registration) {
	t.Helper()
	d = newRepaired(t)
	d.sharing = bucket.GroupDir("p", "c")
	reg = bucket.Registration{Prefix: d.prefix(), Shared: bucket.SharedKey("p", "c", name)}
	d.write(".tierfs/partitions/"+d.inc.String(), fmt.Sprintf(`{"prefix":%q,"shared":%q}`, reg.Prefix, reg.Shared))
	for i, suffix := range []string{".remote", ".uploaded"} {
		for _, localIndex := range []string{".log", ".index"} {
			d.delete(d.key(d.markers[i]) + localIndex)
		}
		rec := d.markers[i]
		rec.Flags, rec.RefID = marker.FlagShared, marker.NewRefID()
		d.markers[i] = rec
		d.writeMarker(segment.FormatBaseOffset(rec.Start)+suffix, rec)
		d.putBytes(reg.Key(rec, ".index"), d.indexes[i])
		d.do(storetest.ErrOf(d.store.Put(t.Context(), reg.Key(rec, ".log"), objstore.BytesBody(d.logs[i]), objstore.PutOptions{Metadata: map[string]string{
			"formatversion": "1", "startoffset": fmt.Sprint(rec.Start), "endoffset": fmt.Sprint(rec.End), "starttimestamp": "0", "maxtimestamp": "0",
			"size": fmt.Sprint(rec.Size), "indexsize": fmt.Sprint(rec.IndexSize), "incarnation": marker.NewIncarnation().String(), "uploadid": rec.UploadID.String(),
			"loghash": fmt.Sprintf("%x", rec.LogHash),
		}})))
		stem := bucket.Stem(reg.Stem(rec))
		d.putBytes(stem.Ref(rec.RefID), []byte(`{"volume":"p/v"}`))
		d.putBytes(stem.Ref(marker.NewRefID()), []byte(`{"volume":"p/other"}`))
	}
	return d, reg
}

// A repair recreates the lost marker, registry entry or reference of a shared segment exactly.
func TestRepairShared(t *testing.T) {
	for name, damage := range map[string]func(d *deepChecked, reg bucket.Registration){
		"a damaged marker": func(d *deepChecked, _ bucket.Registration) {
			d.write(d.name(0, ".remote"), strings.Repeat("x", marker.Size))
		},
		"a missing registry entry": func(d *deepChecked, _ bucket.Registration) {
			d.do(os.Remove(filepath.Join(d.path, ".tierfs/partitions", d.inc.String())))
		},
		"a hold of a remote segment": func(d *deepChecked, reg bucket.Registration) {
			d.delete(bucket.Stem(reg.Stem(d.markers[0])).Ref(d.markers[0].RefID))
		},
		"a hold of a local segment": func(d *deepChecked, reg bucket.Registration) {
			d.delete(bucket.Stem(reg.Stem(d.markers[1])).Ref(d.markers[1].RefID))
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, reg := newShared(t)
			damage(d, reg)
			result, found, repaired, err := d.repair(nil)
			if err != nil || result.Findings > 0 || len(repaired) == 0 {
				t.Fatalf("found %q, repaired %q, %v", found, repaired, err)
			}
			for i, suffix := range []string{".remote", ".uploaded"} {
				if now, err := marker.Read(d.open(d.partition), segment.FormatBaseOffset(d.starts[i])+suffix); err != nil || now != d.markers[i] {
					t.Errorf("the marker is %+v, not %+v, %v", now, d.markers[i], err)
				}
			}
			if found, err := d.check(); err != nil || len(found) > 0 {
				t.Errorf("left: %q, %v", found, err)
			}
		})
	}
}

// The markers of a directory from another volume get references of this one, also after an interruption.
func TestRepairMovedDirectory(t *testing.T) {
	for _, interrupted := range []string{"", "moved:adopt:done", "moved:marker:done", "registry"} {
		t.Run(interrupted, func(t *testing.T) {
			d, reg := newShared(t)
			d.do(os.Remove(filepath.Join(d.path, ".tierfs/partitions", d.inc.String())))
			for _, rec := range d.markers {
				d.putBytes(bucket.Stem(reg.Stem(rec)).Ref(rec.RefID), []byte(`{"volume":"p/first"}`))
			}

			errCrash := errors.New("crash")
			crash := func(step string) error { return map[string]error{interrupted: errCrash}[step] }
			if _, _, _, err := d.repair(crash); errors.Is(err, errCrash) != (interrupted != "") {
				t.Fatalf("the first repair returned %v", err)
			}
			if result, found, _, err := d.repair(nil); err != nil || result.Findings > 0 {
				t.Fatalf("found %q, %v", found, err)
			}

			for _, rec := range d.markers { // the first volume releases its references
				stem := bucket.Stem(reg.Stem(rec))
				d.delete(stem.Ref(rec.RefID))

				page, err := d.store.List(t.Context(), string(stem), "", objstore.ListOptions{})
				d.do(err)
				refs := slices.DeleteFunc(page.Objects, func(o objstore.Info) bool { return !strings.HasSuffix(o.Key, refSuffix) })
				if len(refs) != 2 {
					t.Errorf("want the references of this volume and of another replica, but got %+v", refs)
				}
			}
			if found, err := d.check(); err != nil || len(found) > 0 {
				t.Errorf("left: %q, %v", found, err)
			}
		})
	}
}

// Two references of the volume to one object, as after a restore, do not make the object of a
// damaged marker ambiguous.
func TestRepairWithTwoReferences(t *testing.T) {
	d, reg := newShared(t)
	d.putBytes(bucket.Stem(reg.Stem(d.markers[0])).Ref(marker.NewRefID()), []byte(`{"volume":"p/v"}`))
	d.write(d.name(0, ".remote"), "junk")
	if result, found, repaired, err := d.repair(nil); err != nil || result.Findings > 0 || len(repaired) != 1 {
		t.Errorf("found %q, repaired %q, %v", found, repaired, err)
	}
}

// A directory that the broker is deleting does not switch to another copy. A restore would conclude
// from the new reference that the volume has the partition again.
func TestRepairSwitchesCopyUnlessDeleted(t *testing.T) {
	for dir, want := range map[string]bool{"orders-0": true, "orders-0.0123456789abcdef0123456789abcdef-delete": false} {
		t.Run(dir, func(t *testing.T) {
			d, reg := newShared(t)
			lost := reg.Key(d.markers[0], ".log")
			info, err := d.store.Head(t.Context(), lost)
			d.do(err)
			other := d.markers[0]
			other.UploadID = marker.NewUploadID()
			info.Metadata["uploadid"] = other.UploadID.String()
			d.do(storetest.ErrOf(d.store.Put(t.Context(), reg.Key(other, ".log"), objstore.BytesBody(d.logs[0]), objstore.PutOptions{Metadata: info.Metadata})))
			d.putBytes(reg.Key(other, ".index"), d.indexes[0])
			d.putBytes(bucket.Stem(reg.Stem(other)).Ref(marker.NewRefID()), []byte(`{"volume":"p/other"}`))
			d.delete(lost)
			if dir != "orders-0" {
				d.do(os.Rename(d.partition, filepath.Join(d.path, dir)))
			}
			before := d.store.Keys()

			_, found, repaired, err := d.repair(nil)
			d.do(err)
			now, err := marker.Read(d.open(filepath.Join(d.path, dir)), segment.FormatBaseOffset(other.Start)+".remote")
			d.do(err)
			switched := now.UploadID == other.UploadID
			referenced := !slices.Equal(before, d.store.Keys())
			if switched != want || referenced != want || (len(found) == 0) != want {
				t.Errorf("switched is %t, and referenced is %t; found %q, repaired %q", switched, referenced, found, repaired)
			}
		})
	}
}

// A repair says once that it has marked an upload. Then and later, the finding's remedy takes the
// mark into account.
func TestRemedyOfMarkedUpload(t *testing.T) {
	for i, repair := range []func(context.Context, RepairOptions) (Result, error){Repair, MarkDamaged} {
		d, reg := newShared(t)
		stem := bucket.Stem(reg.Stem(d.markers[i])) // the first is evicted, the second is local
		d.store.Corrupt(stem.Log(), func(b []byte) []byte { b[len(b)-1] ^= 1; return b })
		var repaired, remedies []string
		o := RepairOptions{Prefix: "p", SharedDir: d.sharing, Repaired: func(_, done string) { repaired = append(repaired, done) }}
		o.Root, o.Store, o.Rules, o.Deep = d.open(d.path), bucket.Plain(d.store), d.rules(), true
		o.Progress, o.Report = func(Progress) {}, func(f Finding) { remedies = append(remedies, f.Remedy) }
		for range 2 {
			_, err := repair(t.Context(), o)
			d.do(err)
		}
		if len(repaired) != 1 || !strings.Contains(repaired[0], "wrote "+stem.Bad()) {
			t.Errorf("repaired %q", repaired)
		}
		want := []string{"then delete " + stem.Bad(), "mount the volume"}[i]
		if len(remedies) != 2 || remedies[0] != remedies[1] || !strings.Contains(remedies[0], want) {
			t.Errorf("remedies %q, want %q", remedies, want)
		}
	}
}

// A local segment without a marker would adopt another replica's damaged upload, and then be evicted.
func TestRepairMarksUploadThatIsNotAdoptedYet(t *testing.T) {
	for _, repair := range []func(context.Context, RepairOptions) (Result, error){Repair, MarkDamaged} {
		d, reg := newShared(t)
		d.do(os.Remove(filepath.Join(d.path, d.name(1, ".uploaded"))))
		stem := bucket.Stem(reg.Stem(d.markers[1]))
		o := RepairOptions{Prefix: "p", SharedDir: d.sharing, Repaired: func(_, _ string) {}}
		o.Root, o.Store, o.Rules, o.Deep = d.open(d.path), bucket.Plain(d.store), d.rules(), true
		o.Progress, o.Report = func(Progress) {}, func(f Finding) { t.Error(f) }
		for _, damaged := range []bool{false, true} {
			if damaged {
				d.store.Corrupt(stem.Log(), func(b []byte) []byte { b[len(b)-1] ^= 1; return b })
			}
			_, err := repair(t.Context(), o)
			d.do(err)
			if _, marked := d.store.Bytes(stem.Bad()); marked != damaged {
				t.Errorf("damaged is %t, and marked is %t", damaged, marked)
			}
		}
	}
}

// In a folder with a truncated name, an upload at the right offset with a reference of the volume may
// be another partition's. A repair uses it only if the manifest or its metadata names the directory.
func TestRepairWithTruncatedName(t *testing.T) {
	for _, evidence := range []string{"none", "other partition", "metadata", "manifest"} {
		t.Run(evidence, func(t *testing.T) {
			d, reg := newSharedIn(t, strings.Repeat("t", 249)+"-0")
			key := reg.Key(d.markers[0], ".log")
			info, err := d.store.Head(t.Context(), key)
			d.do(err)
			info.Metadata[bucket.PartitionNameKey] = map[string]string{"other partition": "orders-1", "metadata": "orders-0"}[evidence]
			d.do(storetest.ErrOf(d.store.Put(t.Context(), key, objstore.BytesBody(d.logs[0]), objstore.PutOptions{Metadata: info.Metadata})))
			if evidence == "manifest" {
				manifest, err := bucket.EncodeManifest(bucket.Manifest{Path: "orders-0", Records: d.markers})
				d.do(err)
				d.putBytes(bucket.ManifestKey("p", "v", d.inc), manifest)
			}
			d.write(d.name(0, ".remote"), "junk")
			result, found, repaired, err := d.repair(nil)
			if want := evidence == "metadata" || evidence == "manifest"; err != nil || (len(repaired) == 1) != want || (result.Findings == 0) != want {
				t.Errorf("found %q, repaired %q, %v", found, repaired, err)
			}
		})
	}
}

// A repair stops if it cannot tell whether an upload has a tombstone, or whether a file exists.
func TestRepairWithFailingStat(t *testing.T) {
	const broken = -1 // every system call on this descriptor fails
	newRepairer := func(d *deepChecked, reg bucket.Registration) *repairer {
		r := &repairer{ctx: t.Context(), tombstones: broken, c: &checker{registry: map[marker.Incarnation]bucket.Registration{d.inc: reg}}}
		r.Store, r.Rules = bucket.Plain(d.store), d.rules()
		return r
	}
	shared, reg := newShared(t)
	r := newRepairer(shared, reg)
	rec := shared.markers[0]
	if _, ok, err := r.markerFromRef(reg, shared.inc, reg.Key(rec, ".log"), rec.RefID); ok || !errors.Is(err, unix.EBADF) {
		t.Errorf("a shared upload: %t, %v", ok, err)
	}

	d := newRepaired(t)
	r = newRepairer(d, bucket.Registration{Prefix: d.prefix()})
	if found, err := r.uploadsOf(d.inc, d.starts[0]); len(found) > 0 || !errors.Is(err, unix.EBADF) {
		t.Errorf("a private upload: %v, %v", found, err)
	}
	index := filepath.Base(d.name(1, ".index"))
	if _, err := r.repairIndex(broken, index); !errors.Is(err, unix.EBADF) {
		t.Errorf("an index: %v", err)
	}
	if _, err := r.closeHole(d.open(d.partition), &dirScan{}, index); !errors.Is(err, unix.EBADF) {
		t.Errorf("a hole: %v", err)
	}
}

// Whatever a repair derives from settings with a wrong location would be wrong too.
func TestRepairWithAnotherLocationChangesNothing(t *testing.T) {
	d, _ := newShared(t)
	entry := ".tierfs/partitions/" + d.inc.String()
	d.write(entry, "oops")
	d.write(".tierfs/epoch", `{"location":{"prefix":"other"}}`)
	d.location = &backing.Location{Prefix: "p"}

	_, found, repaired, err := d.repair(nil)
	content, _ := os.ReadFile(filepath.Join(d.path, entry))
	if err != nil || len(repaired) > 0 || string(content) != "oops" || !strings.Contains(fmt.Sprint(found), "records that the volume is at") {
		t.Errorf("found %q, repaired %q, %v; the entry is %s", found, repaired, err, content)
	}
}
