package sweep

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/marker"
)

const sharedKey = "p/_shared/c/t"

// sharing turns the partitions of a world into incarnations of one shared partition, and gives all
// of them a common segment.
func sharing(w *world) (released *[]bucket.Stem) {
	released = new([]bucket.Stem)
	w.opt.Shared = &Shared{
		Group: &share.Group{Store: bucket.Plain(w.store), Volume: "p/v"}, Dirs: []string{"p/_shared/c"},
		Release: func(s bucket.Stem) { *released = append(*released, s) },
	}
	for _, inc := range w.incs {
		reg := w.registry[inc]
		reg.Shared = sharedKey
		w.registry[inc] = reg
	}
	return released
}

// shared stores a shared upload. If it has an incarnation, the volume has a marker and a reference
// for it.
func (w *world) shared(start uint64, age time.Duration, suffixes ...string) (bucket.Stem, marker.Marker) {
	rec := marker.Marker{
		Start: start, End: start, Size: 3, UploadID: marker.NewUploadID(), RefID: marker.NewRefID(), Flags: marker.FlagShared, LogHash: [16]byte{byte(start)},
	}
	stem := bucket.FolderOf(sharedKey, start, rec.LogHash).Upload(rec.UploadID)
	for _, suffix := range suffixes {
		w.put(string(stem)+suffix, []byte("log"))
		w.store.Touch(string(stem)+suffix, time.Now().Add(-age))
	}
	return stem, rec
}

func (w *world) addMarker(inc marker.Incarnation, rec marker.Marker) marker.Marker {
	rec.Incarnation = inc
	w.named[inc] = append(w.named[inc], bucket.KnownMarker{Marker: rec})
	return rec
}

const other = ".00000000000000aa.ref" // of another volume

// Among shared objects, only old unreferenced uploads and old claims are deleted. Objects of other
// volumes are left alone.
func TestSharedOrphans(t *testing.T) {
	w := newWorld(t, 2, 3)
	released := sharing(w)
	want, _ := w.shared(5, old, ".log", ".side")
	noticed, _ := w.shared(6, old, ".00000000000000bb.doomed")
	w.shared(7, time.Hour, ".log")
	w.shared(8, old, ".log", other)
	for name, age := range map[string]time.Duration{"a1/claim.1": old, "a2/claim.2": time.Minute} {
		key := sharedKey + "/00000000000000000009-000000000000000000000000000000" + name
		w.put(key, nil)
		w.store.Touch(key, time.Now().Add(-age))
	}
	r := w.run("")
	if !slices.Equal(*released, []bucket.Stem{want, noticed}) || r.Orphans.Uploads != 2 || len(w.tombstoned) > 0 || r.Missing != 0 || !r.Complete {
		t.Errorf("released %v, tombstones for %v, %+v", *released, w.tombstoned, r)
	}
	if keys := strings.Join(w.store.Keys(), " "); strings.Contains(keys, "claim.1") || !strings.Contains(keys, "claim.2") {
		t.Errorf("claims are not as they should be: %s", keys)
	}
}

// Markers of shared objects are compared with the group's objects, for all incarnations of a
// partition together.
func TestSharedMarkers(t *testing.T) {
	w := newWorld(t, 3, 3)
	released := sharing(w)
	stem, rec := w.shared(5, old, ".log")
	w.put(stem.Ref(rec.RefID), nil)
	w.addMarker(w.incs[0], rec)
	again := w.addMarker(w.incs[1], rec)
	again.RefID++ // a second reference to the same upload
	w.named[w.incs[1]][3].Marker = again
	w.put(stem.Ref(again.RefID), nil)
	_, gone := w.shared(4, old)
	w.addMarker(w.incs[2], gone)
	if r := w.run(""); r.Missing != 1 || !strings.HasSuffix(r.First, "00000000000000000004.log") || len(*released) > 0 || len(w.tombstoned) > 0 || !r.Complete {
		t.Errorf("%+v, released %v", r, *released)
	}
	w.opt.Shared = nil
	if r := w.run(""); r.Missing != 0 || !r.Complete {
		t.Errorf("shared records count where nothing is shared: %+v", r)
	}
}

// A volume that was presumed lost has no references any more, and recreates them.
func TestMissingReferenceIsRestored(t *testing.T) {
	w := newWorld(t, 1, 1)
	sharing(w)
	stem, rec := w.shared(5, old, ".log", other)
	w.addMarker(w.incs[0], rec)
	r := w.run("")
	if _, referenced := w.store.Bytes(stem.Ref(rec.RefID)); !referenced || r.Missing != 0 {
		t.Errorf("%+v, %v", r, w.store.Keys())
	}
}

// Two incarnations have a marker for one upload. The pass recreates the reference of either, and
// handles both markers when the object is lost.
func TestTwoMarkersOfOneUpload(t *testing.T) {
	w := newWorld(t, 2, 0)
	sharing(w)
	stem, rec := w.shared(5, old, ".log")
	var refs []string
	for _, inc := range w.incs {
		rec.RefID++
		w.addMarker(inc, rec)
		refs = append(refs, stem.Ref(rec.RefID))
	}
	for _, lost := range [][]string{refs, refs[:1], refs[1:]} {
		if err := w.store.Delete(t.Context(), lost...); err != nil {
			t.Fatal(err)
		}
		w.run("")
		for _, ref := range refs {
			if _, ok := w.store.Bytes(ref); !ok {
				t.Fatalf("after the loss of %v, %s is missing", lost, ref)
			}
		}
	}
	if err := w.store.Delete(t.Context(), stem.Log()); err != nil {
		t.Fatal(err)
	}
	w.named[w.incs[1]][0].Local = true
	if r := w.run(""); r.Missing != 1 || r.Reuploads != 1 {
		t.Errorf("after the loss of the object: %+v", r)
	}
}
