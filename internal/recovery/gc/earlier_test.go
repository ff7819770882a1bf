//go:build system

package gc_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
)

var earlierA = gc.Target{Volume: "a", Earlier: true}

// replace mounts a new disk that takes the name "a". Its log has the offsets 80 to 199.
func (w *world) replace() *replicatest.Broker {
	w.t.Helper()
	b := replicatest.Empty(w.t, w.Store, "a")
	w.do(os.Mkdir(filepath.Join(b.Dir, replicatest.Partition), 0o755))
	b.Topic(replicatest.TopicID)
	for start := uint64(80); start <= 200; start += replicatest.PerSegment {
		b.Segment(start)
	}
	var err error
	b.Volume, err = volume.Open(w.t.Context(), volume.Options{
		Root: b.Root, Store: bucket.Plain(w.Store), Prefix: replicatest.Prefix, Name: "a", TakeOwnership: true,
		Share: membership.Sharing{Group: replicatest.Group, Prefix: replicatest.Prefix, Wait: 1},
	})
	w.do(err)
	w.do(b.Owner.Check(w.t.Context()))
	return b
}

// --earlier removes all that the replaced disk has left, and nothing of the running volume, not even
// what its manifests do not name yet.
func TestEarlier(t *testing.T) {
	for name, change := range map[string]func(*world){"with ids": func(*world) {}, "released version": (*world).asReleased} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				old := w.broker("a", 1)
				old.Close()
				old.Segment(80)
				old.Segment(120)
				old.Open()
				old.WriteManifests()
				old.Upload() // no manifest names these two
				w.put(privateStem("p/a")+".index", "x")
				old.Close()
				earlier := w.Keys()
				time.Sleep(time.Hour)

				b := w.replace()
				b.UploadFrom(160)
				w.refuses(earlierA, gc.ErrUndecided)
				b.WriteManifests()
				b.Upload()
				w.put(strings.Replace(privateStem("p/a"), "t-0", "u-0", 1)+".index", "x")
				change(w)
				w.refuses(gc.Target{Volume: "a"}, gc.ErrInUse)
				w.same("listed", w.list()["a"].Earlier, true)

				want := slices.DeleteFunc(w.Keys(), func(key string) bool {
					adopted := strings.Contains(key, "00080-") && !strings.HasSuffix(key, ".ref")
					return slices.Contains(earlier, key) && key != "p/a/owner" && key != "p/a/.tierfs/manifest" && !adopted
				})
				p := w.prepare(earlierA)
				w.do(b.Owner.Heartbeat(w.t.Context()))
				w.do(w.run(p))
				w.same("keys", w.Keys(), want)
				w.same("plan", []any{p.State, p.References, p.SharedSegments}, "[replaced 3 2]")
				w.same("listed", w.list()["a"].Earlier, false)
				if _, err := gc.Prepare(w.t.Context(), w.opt, earlierA); !errors.Is(err, gc.ErrNothingToRemove) {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}

// The records of a partition that the new disk does not have are reported. A damaged manifest of
// the earlier volume does not stop its removal.
func TestEarlierLosesRecords(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		w.succeed(bucket.VolumeManifest{})
		w.same("lost", w.prepare(earlierA).Lost, "[t-0: offsets 0 to 79]")
		w.Corrupt(w.keys("manifest-")[0], func([]byte) []byte { return []byte("damaged") })
		w.do(w.run(w.prepare(earlierA)))
		w.same("left", slices.Concat(w.keys("p/a/"), w.keys(".log")), "[p/a/.tierfs/manifest p/a/owner]")
	})
}

// succeed gives the name "a" to another volume, which has a manifest.
func (w *world) succeed(m bucket.VolumeManifest) {
	w.putJSON("p/a/owner", bucket.Owner{Volume: "new", Epoch: 9})
	m.Volume, m.Written = "new", time.Now()
	b, err := bucket.EncodeManifest(m)
	w.do(err)
	w.put(bucket.VolumeManifestKey("p", "a"), string(b))
}

// Segments that the current volume has adopted, as a restore does, are its own.
func TestEarlierAdopted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		key := w.keys("manifest-")[0]
		content, _ := w.Bytes(key)
		w.succeed(bucket.VolumeManifest{Partitions: map[string]string{key[strings.LastIndexByte(key, '-')+1:]: replicatest.Partition}})
		want := slices.DeleteFunc(w.Keys(), func(key string) bool { return strings.Contains(key, "alive-") })

		w.Corrupt(key, func([]byte) []byte { return []byte("damaged") })
		w.refuses(earlierA, gc.ErrUndecided)
		w.Corrupt(key, func([]byte) []byte { return content })
		w.do(w.run(w.prepare(earlierA)))
		w.same("keys", w.Keys(), want)
	})
}

// The times of a copy's objects do not say which volume wrote them.
func TestEarlierInCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		b := w.replace()
		b.Upload()
		b.WriteManifests()
		w.copyTo("copy")
		time.Sleep(time.Hour)
		w.Touch("copy/a/.tierfs/manifest", time.Now()) // the copy took long
		w.opt.Prefix, w.opt.SharePrefix = "copy", "copy"
		w.refuses(earlierA, gc.ErrUndecided)
	})
}
