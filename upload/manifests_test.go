//go:build system

package upload

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

const manifestPace = time.Minute

// manifests starts the manifest writer. The returned function stops it as an unmount does.
func (w *world) manifests() (finish func()) { return w.manifestsEvery(manifestPace) }

func (w *world) manifestsEvery(pace time.Duration) (finish func()) {
	m := w.b.Manifests(pace)
	ctx, cancel := context.WithCancel(w.t.Context())
	ended := make(chan struct{})
	go func() { m.Run(ctx); close(ended) }()
	return func() {
		cancel()
		<-ended
		m.Finish(w.t.Context())
	}
}

// onDisk reads the markers of a partition from its directory.
func (w *world) onDisk(partition string) (all bucket.Markers) {
	w.t.Helper()
	entries, err := os.ReadDir(filepath.Join(w.path, partition))
	w.do(err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), backing.RemoteSuffix) || strings.HasSuffix(e.Name(), backing.UploadedSuffix) {
			b, err := os.ReadFile(filepath.Join(w.path, partition, e.Name()))
			w.do(err)
			rec, err := marker.Parse(b)
			w.do(err)
			all = append(all, rec)
		}
	}
	return all
}

// stored returns the partition manifests in the store, by path, and the volume manifest.
func (w *world) stored() (map[string]bucket.Manifest, bucket.VolumeManifest) {
	w.t.Helper()
	parts, root := map[string]bucket.Manifest{}, bucket.VolumeManifest{}
	for _, key := range w.store.Keys() {
		b, _ := w.store.Bytes(key)
		switch name := filepath.Base(key); {
		case strings.HasPrefix(name, "manifest-"):
			m, err := bucket.DecodeManifest[bucket.Manifest](b)
			w.do(err)
			parts[m.Path] = m
		case name == "manifest":
			m, err := bucket.DecodeManifest[bucket.VolumeManifest](b)
			w.do(err)
			root = m
		}
	}
	return parts, root
}

// After uploads, evictions, deletions, a leader change and an unmount, the manifests match the
// markers on disk exactly. While nothing changes, there are no requests.
func TestManifests(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 4)
		w.fill("b-0", 2)
		w.fill("c-0", 1)
		w.write("a-0/partition.metadata", []byte("version: 0\ntopic_id: x"))
		w.write("a-0/00000000000000000040.snapshot", []byte("producers"))
		w.open()
		finish := w.manifests()
		w.after(2 * manifestPace)
		var requests atomic.Int64
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if strings.Contains(key, "manifest") {
				requests.Add(1)
			}
			return nil
		})
		w.after(4 * time.Minute)
		if n := requests.Load(); n > 0 {
			t.Errorf("%d requests while nothing changed", n)
		}
		w.deleteSegment("a-0", 0)
		w.do(w.v.Namespace.Unlink(w.dir("a-0"), "00000000000000000000.index"))
		w.deleteSegment("c-0", 0)
		w.do(w.v.Namespace.Unlink(w.dir("c-0"), "00000000000000000000.index"))
		w.after(2 * manifestPace)
		if n := requests.Load(); n != 3 { // two partitions, and the volume
			t.Errorf("%d requests for the manifests of two partitions", n)
		}
		w.write("b-0/leader-epoch-checkpoint.tmp", []byte("0\n1\n1 0\n"))
		w.do(w.v.Namespace.Rename(w.dir("b-0"), "leader-epoch-checkpoint.tmp", w.dir("b-0"), "leader-epoch-checkpoint", 0))
		finish()

		parts, root := w.stored()
		if len(parts) != 2 || len(root.Partitions) != 2 || string(root.Files["meta.properties"]) != "node.id=1\n" {
			t.Errorf("the store has manifests of %d partitions; that of the volume is %+v", len(parts), root)
		}
		for path, m := range parts {
			want := w.onDisk(path)
			slices.SortFunc(want, func(a, b marker.Marker) int { return int(a.Start) - int(b.Start) })
			if diff := cmp.Diff(want, m.Records); diff != "" || len(want) == 0 || m.Next != want[len(want)-1].End+1 || root.Partitions[m.Incarnation] != path {
				t.Errorf("%s: next %d, in the volume %v\n%s", path, m.Next, root.Partitions, diff)
			}
		}
		if f := parts["a-0"].Files; len(f) != 2 || string(f["00000000000000000040.snapshot"]) != "producers" {
			t.Errorf("files of a-0: %q", f)
		}
		if f := parts["b-0"].Files; string(f["leader-epoch-checkpoint"]) != "0\n1\n1 0\n" {
			t.Errorf("files of b-0: %q", f)
		}
	})
}

// Flush writes the manifests at once, and does not delay those of the next change.
func TestFlushManifests(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.open()
		m := w.b.Manifests(manifestPace)
		ctx, cancel := context.WithCancel(w.t.Context())
		var running sync.WaitGroup
		running.Go(func() { m.Run(ctx) })
		defer m.Finish(w.t.Context())
		defer running.Wait()
		defer cancel()
		w.after(manifestPace / 2)
		flushed := m.Flush(ctx)
		if parts, root := w.stored(); !flushed || len(parts["a-0"].Records) != 3 || len(root.Partitions) != 1 {
			t.Errorf("flushed: %v; the store has %+v and %+v", flushed, parts, root)
		}
		w.deleteSegment("a-0", 0)
		w.after(manifestPace)
		if parts, _ := w.stored(); len(parts["a-0"].Records) != 2 {
			t.Errorf("an interval after a deletion the store has %+v", parts)
		}
		w.b.Gate.Pause()
		if m.Flush(ctx) {
			t.Error("a paused volume reports that it has written its manifests")
		}
	})
}

// An eviction that overlaps an unmount does not overwrite the final manifests.
func TestFlushAfterFinish(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.open()
		m := w.b.Manifests(manifestPace)
		w.after(manifestPace / 2)
		m.Finish(w.t.Context())
		if m.Flush(w.t.Context()) {
			t.Error("Flush has run a round after Finish")
		}
	})
}

// A volume that is lost soon after its first upload has manifests with the broker's files, however
// rarely they are written later.
func TestFirstManifests(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 0)
		w.open()
		finish := w.manifestsEvery(24 * time.Hour)
		w.after(time.Hour)
		w.seal("a-0", 0)
		w.after(2 * time.Minute)
		if parts, root := w.stored(); len(parts["a-0"].Records) != 1 || string(root.Files["meta.properties"]) != "node.id=1\n" {
			t.Errorf("%d partitions, and that of the volume is %+v", len(parts), root)
		}
		w.seal("a-0", perSegment)
		w.after(time.Hour)
		if parts, _ := w.stored(); len(parts["a-0"].Records) != 1 {
			t.Errorf("%d segments are described before the interval is over", len(parts["a-0"].Records))
		}
		finish()
	})
}

// A store that rejects manifests blocks no upload, is logged once, and gets the manifests later.
func TestManifestsFail(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.fill("b-0", 2)
		var allowed atomic.Bool
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if !allowed.Load() && op == "put" && strings.Contains(key, "manifest-") {
				return objstore.ErrAuth
			}
			return nil
		})
		w.open()
		finish := w.manifests()
		w.after(5 * manifestPace)
		w.want("a-0", "uul")
		if parts, _ := w.stored(); len(parts) > 0 || strings.Count(w.logs.String(), "cannot write manifests") != 1 {
			t.Errorf("the store has the manifests %v; log %s", parts, w.logs.String())
		}
		allowed.Store(true)
		w.after(2 * manifestPace)
		if parts, root := w.stored(); len(parts) != 2 || len(root.Partitions) != 2 {
			t.Errorf("later there are %d, and that of the volume has %v", len(parts), root.Partitions)
		}
		finish()
	})
}

// A mount that is not the owner does not overwrite the owner's manifests.
func TestManifestsOfAnotherOwner(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.open()
		finish := w.manifests()
		w.after(2 * manifestPace)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.Contains(key, "manifest") {
				t.Errorf("%s is written", key)
			}
			return nil
		})
		for _, key := range w.store.Keys() {
			if strings.HasSuffix(key, bucket.OwnerFile) {
				w.store.Corrupt(key, func(b []byte) []byte {
					return []byte(strings.Replace(string(b), `"nonce":"`, `"nonce":"another`, 1))
				})
			}
		}
		w.deleteSegment("a-0", 0)
		w.after(2 * manifestPace)
		finish()
		if err := w.v.Owner.Err(); err == nil {
			t.Error("the mount still takes itself for the owner")
		}
	})
}

// DeleteRecords moves the log start without a change in the partition's directory, and retention can
// leave a partition without any upload. The volume's manifest records both within an interval.
func TestLogStartReachesTheStore(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		w.write("a-0/partition.metadata", []byte("version: 0\ntopic_id: x"))
		w.open()
		defer w.manifests()()
		w.after(3 * manifestPace)
		const checkpoint = "0\n1\na 0 7\n"
		w.write(bucket.LogStartFile, []byte(checkpoint))
		w.after(manifestPace)
		if _, root := w.stored(); string(root.Files[bucket.LogStartFile]) != checkpoint {
			t.Errorf("after DeleteRecords the manifest has the files %q", root.Files)
		}
		w.deleteSegment("a-0", 0)
		w.do(w.v.Namespace.Unlink(w.dir("a-0"), "00000000000000000000.index"))
		w.after(manifestPace)
		parts, root := w.stored()
		if log := root.Logs["a-0"]; len(parts) != 0 || log.Start != perSegment || !strings.HasSuffix(string(log.Files[bucket.TopicFile]), " x") {
			t.Errorf("after retention: %d partition manifests, and the logs %+v", len(parts), root.Logs)
		}
	})
}
