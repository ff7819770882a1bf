package sweep

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/marker"
)

// fakeVolume is a fake [Volume]. It accepts every orphan that is old enough for deletion.
type fakeVolume struct {
	registry   map[marker.Incarnation]bucket.Registration
	named      map[marker.Incarnation][]bucket.KnownMarker
	tombstoned []bucket.Upload
	reuploaded []marker.Marker
}

func (c *fakeVolume) Registry() map[marker.Incarnation]bucket.Registration { return c.registry }
func (c *fakeVolume) Named(inc marker.Incarnation) []bucket.KnownMarker {
	return slices.Clone(c.named[inc])
}

func (c *fakeVolume) TombstoneOrphans(_ context.Context, all []bucket.Upload, before time.Time) (b bucket.OrphanResult, err error) {
	for _, u := range all {
		if u.Newest.Before(before) {
			c.tombstoned = append(c.tombstoned, u)
			b.Uploads++
			b.Bytes += u.Bytes()
		}
	}
	return b, nil
}

func (c *fakeVolume) DiscardUpload(rec marker.Marker) (bool, error) {
	c.reuploaded = append(c.reuploaded, rec)
	return true, nil
}

// world is a store that contains the volume "p/v", together with that volume's markers.
type world struct {
	*fakeVolume
	t     testing.TB
	store *sim.Store
	incs  []marker.Incarnation // in key order
	opt   Options
}

const old = 48 * time.Hour

// newWorld creates the given number of partitions, each with the given number of uploaded segments.
func newWorld(t testing.TB, partitions, segments int) *world {
	w := &world{t: t, store: sim.New(sim.Options{}), fakeVolume: &fakeVolume{
		registry: map[marker.Incarnation]bucket.Registration{}, named: map[marker.Incarnation][]bucket.KnownMarker{},
	}}
	w.put("p/v/owner", nil)
	w.put("p/v/.tierfs/alive-1", nil)
	for n := range partitions {
		inc := marker.NewIncarnation()
		path := fmt.Sprintf("t-%05d", n)
		w.registry[inc] = bucket.Registration{Prefix: bucket.PartitionKey("p", "v", path, inc), Path: path, Layout: "kafka"}
		w.incs = append(w.incs, inc)
		for i := range segments {
			rec := marker.Marker{Incarnation: inc, Start: uint64(i) * 100, End: uint64(i)*100 + 99, Size: 3, UploadID: marker.NewUploadID()}
			w.named[inc] = append(w.named[inc], bucket.KnownMarker{Marker: rec})
			w.put(w.key(rec), []byte("log"))
		}
	}
	w.opt = Options{
		Store: w.store, Volume: w.fakeVolume, Prefix: "p", Dirs: []string{"p/v"}, Owner: "p/v/owner",
		DeleteOrphans: true, MinAge: 24 * time.Hour, Verify: true, RequestBudget: 1000, Log: slog.New(slog.DiscardHandler),
	}
	return w
}

func (w *world) key(rec marker.Marker) string { return w.registry[rec.Incarnation].Key(rec, ".log") }

func (w *world) put(key string, b []byte) {
	w.t.Helper()
	if _, err := w.store.Put(context.Background(), key, objstore.BytesBody(b), objstore.PutOptions{}); err != nil {
		w.t.Fatal(err)
	}
}

// orphan stores an upload that no marker refers to.
func (w *world) orphan(inc marker.Incarnation, start uint64, age time.Duration, suffixes ...string) marker.Marker {
	rec := marker.Marker{Incarnation: inc, Start: start, UploadID: marker.NewUploadID()}
	for _, suffix := range suffixes {
		key := w.registry[inc].Key(rec, suffix)
		w.put(key, []byte("orphan"))
		w.store.Touch(key, time.Now().Add(-age))
	}
	return rec
}

func (w *world) run(at string) Result {
	w.t.Helper()
	r, err := Run(w.t.Context(), w.opt, at)
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// Old orphans are found with all their objects, wherever they are in the listing. Recent uploads
// and keys of other forms are not orphans.
func TestOrphans(t *testing.T) {
	w := newWorld(t, 3, 5)
	want := []marker.Marker{
		w.orphan(w.incs[0], 0, old, ".log", ".index"), w.orphan(w.incs[1], 250, old, ".index"), w.orphan(w.incs[2], 9999, old, ".log"),
	}
	w.orphan(w.incs[1], 300, time.Hour, ".log")
	for _, key := range []string{
		"p/v/notes.txt", "p/v/.tierfs/manifest", "p/v/t-00000/" + w.incs[0].String() + "/what", "p/v2/owner",
		"p/v2/t-0/" + marker.NewIncarnation().String() + "/00000000000000000000-00000000000000aa.log",
	} {
		w.put(key, nil)
		w.store.Touch(key, time.Now().Add(-old))
	}
	r := w.run("")
	var got []marker.Marker
	for _, u := range w.tombstoned {
		got = append(got, u.Record)
	}
	if !slices.Equal(got, want) || r.Orphans.Uploads != 3 || r.Orphans.Bytes != 4*6 || !r.Complete || r.Missing != 0 {
		t.Errorf("got %v and %+v, want %v", got, r, want)
	}
}

// An orphan must be old enough by both clocks, of which one is a day ahead.
func TestOrphansWithWrongClock(t *testing.T) {
	for _, skew := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		w := newWorld(t, 1, 1)
		w.opt.Store = sim.WithFaults(w.store, sim.Faults{Skew: skew})
		minAge := w.opt.MinAge + max(skew, 0)
		want := w.orphan(w.incs[0], 200, minAge+time.Hour, ".log")
		w.orphan(w.incs[0], 300, minAge-time.Hour, ".log")
		w.run("")
		if len(w.tombstoned) != 1 || w.tombstoned[0].Record != want {
			t.Errorf("the store's clock is %v ahead: tombstones for %v", skew, w.tombstoned)
		}
	}
}

// A segment whose object is missing or has the wrong size is counted, or is uploaded again if it
// has a local copy.
func TestMissing(t *testing.T) {
	w := newWorld(t, 3, 5)
	gone := func(n, i int) marker.Marker {
		rec := w.named[w.incs[n]][i].Marker
		if err := w.store.Delete(t.Context(), w.key(rec)); err != nil {
			t.Fatal(err)
		}
		return rec
	}
	gone(0, 4)
	w.named[w.incs[1]][2].Local = true
	again := gone(1, 2)
	w.put(w.key(w.named[w.incs[2]][0].Marker), []byte("longer"))
	r := w.run("")
	if r.Missing != 2 || r.First != "t-00000/00000000000000000400.log" || r.Reuploads != 1 || !slices.Equal(w.reuploaded, []marker.Marker{again}) {
		t.Errorf("%+v, again %v", r, w.reuploaded)
	}
}

// If the bucket really contains only the owner object, all segments are counted as missing, with a
// few requests for each partition.
func TestAllMissing(t *testing.T) {
	w := newWorld(t, 3, 100)
	for _, key := range w.store.Keys() {
		if strings.HasSuffix(key, ".log") {
			_ = w.store.Delete(t.Context(), key)
		}
	}
	if r := w.run(""); r.Missing != 300 || r.Requests > 1+3*(1+maxHeads) {
		t.Errorf("%+v", r)
	}
}

// broken is a store whose listings are wrong.
type broken struct {
	objstore.Store
	page func(n int, p objstore.Page) (objstore.Page, error)
	n    int
}

func (b *broken) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	p, err := b.Store.List(ctx, prefix, after, opts)
	if err != nil {
		return p, err
	}
	b.n++
	return b.page(b.n, p)
}

// A listing that fails midway, is wrongly empty, ends early or restarts yields no orphans and no
// missing objects.
func TestBrokenListings(t *testing.T) {
	first := objstore.Page{}
	for name, page := range map[string]func(n int, p objstore.Page) (objstore.Page, error){
		"a page fails": func(n int, p objstore.Page) (objstore.Page, error) {
			if n == 3 {
				return objstore.Page{}, objstore.ErrTransient
			}
			return p, nil
		},
		"empty":                  func(int, objstore.Page) (objstore.Page, error) { return objstore.Page{}, nil },
		"ends early, and always": func(n int, p objstore.Page) (objstore.Page, error) { p.More = false; return p, nil },
		"an empty page that is not the last": func(n int, p objstore.Page) (objstore.Page, error) {
			if n == 2 {
				return objstore.Page{More: true}, nil
			}
			return p, nil
		},
		"restarts": func(n int, p objstore.Page) (objstore.Page, error) {
			if n == 1 {
				first = p
			}
			return first, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 30, 100)
			w.orphan(w.incs[0], 0, old, ".log")
			w.opt.Store = &broken{Store: w.store, page: page}
			r, err := Run(t.Context(), w.opt, "")
			if err == nil || len(w.tombstoned)+len(w.reuploaded) > 0 || r.Missing != 0 || r.At != "" || r.Complete {
				t.Errorf("%+v, %v, tombstones for %v", r, err, w.tombstoned)
			}
		})
	}
}

// A segment that was uploaded during the listing is not missing, and does not indicate an
// incomplete listing.
func TestUploadedMeanwhile(t *testing.T) {
	w := newWorld(t, 2, 5)
	w.opt.Store = &broken{Store: w.store, page: func(n int, p objstore.Page) (objstore.Page, error) {
		if n == 1 {
			p.Objects = p.Objects[:len(p.Objects)-2]
		}
		return p, nil
	}}
	if r := w.run(""); r.Missing != 0 || r.Reuploads != 0 || !r.Complete {
		t.Errorf("%+v", r)
	}
}

// A comparison with a small request budget resumes where it stopped, and has the same result.
func TestRequestBudget(t *testing.T) {
	for quota := 1; quota < 9; quota++ {
		w := newWorld(t, 7, 700)
		for i := range 7 {
			w.orphan(w.incs[i], 35000, old, ".log", ".index")
			_ = w.store.Delete(t.Context(), w.key(w.named[w.incs[i]][i*100].Marker))
		}
		w.opt.RequestBudget = quota
		var missing int64
		at, passes := "", 0
		for whole := false; !whole; passes++ {
			r := w.run(at)
			if r.At <= at || r.Requests > quota+2+2*3+3 {
				t.Fatalf("quota %d: no progress, or too many requests: %+v", quota, r)
			}
			at, whole = r.At, r.Complete
			missing += r.Missing
		}
		if missing != 7 || len(w.tombstoned) != 7 || (passes < 2 && quota < 5) {
			t.Errorf("quota %d: %d missing, %d orphans in %d passes", quota, missing, len(w.tombstoned), passes)
		}
	}
}

// A failure while the orphans are rechecked leaves all of them to the next pass.
func TestTombstoneFails(t *testing.T) {
	w := newWorld(t, 1, 1)
	w.orphan(w.incs[0], 0, old, ".log")
	w.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "put" {
			return objstore.ErrAuth
		}
		return nil
	})
	if r, err := Run(t.Context(), w.opt, ""); !errors.Is(err, objstore.ErrAuth) || r.At != "" || len(w.tombstoned) > 0 {
		t.Errorf("%+v, %v", r, err)
	}
}

// Other objects count as progress, but the markers that sort before them are still compared.
func TestMissingObjectBeforeOtherObjects(t *testing.T) {
	w := newWorld(t, 1, 1)
	if err := w.store.Delete(t.Context(), w.key(w.named[w.incs[0]][0].Marker)); err != nil {
		t.Fatal(err)
	}
	for i := range 2 * objstore.PageSize {
		w.put(fmt.Sprint("p/v/z/notes.", i), nil)
	}
	w.opt.RequestBudget = 1
	var r Result
	var missing int64
	for !r.Complete {
		r = w.run(r.At)
		missing += r.Missing
	}
	if missing != 1 {
		t.Errorf("%d segments are missing", missing)
	}
}
