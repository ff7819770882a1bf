//go:build system

package gc_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/marker"
)

// privateStem returns the stem of a private upload of the volume at dir.
func privateStem(dir string) string {
	return bucket.Registration{Prefix: bucket.PartitionKey("", dir, "t-0", marker.Incarnation{1})}.Stem(marker.Marker{UploadID: 7})
}

// Objects that tierfs did not write are named and left alone, and are no sign of a running volume.
func TestForeignObjects(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 1)
		time.Sleep(8 * 24 * time.Hour)
		log := w.keys(".log")[0]
		named := []string{
			"p/a/README", "p/a/.DS_Store", "p/a/probe-abc", "p/a/t-0_$folder$", "p/a/.tierfs/.DS_Store", "p/a/.tierfs/README",
			"p/a/.tierfs/manifest.bak", privateStem("p/a") + ".log.bak",
			"p/a/nested/v/owner", "p/a/nested/v/.tierfs/alive-1", privateStem("p/a/nested/v") + ".log",
			"p/_shared/README", "p/_shared/c/members/.DS_Store", path.Dir(log) + "/.DS_Store", log + ".bak",
		}
		for _, key := range named {
			w.put(key, "x")
		}
		beside := []string{"p/README", "p/probe-abc", "p/notes/.tierfs/.DS_Store", "p/staging/v/owner", privateStem("p/staging/v") + ".log"}
		for _, key := range beside {
			w.put(key, "x")
		}
		all, p := w.list(), w.plan("a")
		w.same("list", []any{len(all), all["a"].State, p.State}, "[1 gone gone]")
		w.same("foreign", slices.Sorted(slices.Values(p.Foreign)), slices.Sorted(slices.Values(named)))
		w.do(w.run(p))
		w.same("keys", w.Keys(), slices.Sorted(slices.Values(slices.Concat(named, beside))))
		for _, name := range []string{"a", "staging", "notes"} {
			if p, err := gc.Prepare(w.t.Context(), w.opt, gc.Target{Volume: name}); err == nil {
				t.Errorf("%s is taken for a volume: %+v", name, p)
			}
		}
	})
}

// folderMarkers is a store in which a tool has made an empty object for each folder. tierfs cannot
// write such keys.
type folderMarkers struct{ objstore.Store }

func (s folderMarkers) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	page, err := s.Store.List(ctx, prefix, after, opts)
	for _, o := range page.Objects {
		for dir := path.Dir(o.Key); dir != "." && strings.HasPrefix(dir+"/", prefix) && dir+"/" > after; dir = path.Dir(dir) {
			page.Objects = append(page.Objects, objstore.Info{Key: dir + "/", Modified: time.Now()})
		}
	}
	slices.SortFunc(page.Objects, func(a, b objstore.Info) int { return strings.Compare(a.Key, b.Key) })
	page.Objects = slices.CompactFunc(page.Objects, func(a, b objstore.Info) bool { return a.Key == b.Key })
	return page, err
}

func TestFolderMarkers(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		w.opt.Store = bucket.Plain(folderMarkers{w.Store})
		w.same("state", w.list()["a"].State, gc.MayBeInUse)
		w.remove("a", "t-0: offsets 0 to 79")
		w.same("keys", w.Keys(), none)
	})
}

// An unreadable reference is removed only if the volume's manifest names it. Any other one keeps its
// segment, because it may be a damaged reference of another volume.
func TestUnreadableReferences(t *testing.T) {
	for _, content := range []string{"", strings.Repeat("x", share.MaxControlSize+1), "[]"} {
		inWorld(t, func(w *world) {
			w.lost("a", 2)
			w.put(w.refs("p/a")[1], content)
			stem := bucket.Stem(strings.TrimSuffix(w.keys(".log")[0], ".log"))
			w.put(stem.Ref(7), content)
			w.same("foreign", w.plan("a").Foreign, []string{stem.Ref(7)})
			w.remove("a", "t-0: offsets 40 to 79")
			w.same("left", slices.Concat(w.keys(".ref"), w.keys(".log")), []string{stem.Ref(7), stem.Log()})
		})
	}
}

func TestNewerVersion(t *testing.T) {
	for name, write := range map[string]func(w *world){
		"state object":   func(w *world) { w.put("p/a/.tierfs/refs-7", "x") },
		"private object": func(w *world) { w.put(privateStem("p/a")+".pack", "x") },
		"shared object":  func(w *world) { w.put(strings.TrimSuffix(w.keys(".log")[0], "log")+"0123456789abcdef.pin", "x") },
		"manifest": func(w *world) {
			var b bytes.Buffer
			z := gzip.NewWriter(&b)
			_, err := io.WriteString(z, `{"version":3,"content":{}}`)
			w.do(errors.Join(err, z.Close()))
			w.put(w.keys("manifest-")[0], b.String())
		},
		"segment": func(w *world) {
			metadata := map[string]string{"formatversion": "4"}
			key := bucket.FolderOf("p/_shared/c/t-0", 40, marker.Digest{1}).Upload(7).Log()
			w.do(storetest.ErrOf(w.Put(w.t.Context(), key, objstore.BytesBody([]byte("x")), objstore.PutOptions{Metadata: metadata})))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.lost("a", 1)
				write(w)
				time.Sleep(time.Hour)
				w.refuses(gc.Target{Volume: "a"}, gc.ErrNewerVersion)
			})
		})
	}
}

// A volume that shares also deletes its private uploads in steps. If it is lost between them, it
// leaves a deletion marker below its own name.
func TestInterruptedDeletionOfPrivateUpload(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 1)
		stem := bucket.Stem(privateStem("p/a"))
		w.put(stem.Log(), "x")
		group := share.Group{Store: bucket.Plain(w.Store), Volume: "p/a"}
		_, err := group.Release(w.t.Context(), &share.Release{Upload: stem})
		w.do(err)
		w.same("markers", len(w.keys("p/a/", ".doomed")), 1)
		time.Sleep(time.Hour)
		w.do(w.run(w.plan("a")))
		w.same("keys", w.Keys(), none)
	})
}
