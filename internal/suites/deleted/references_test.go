//go:build system

package deleted

import (
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/catalog"
)

// references returns the keys of the volume's references to shared objects.
func (b *broker) references() []string {
	return slices.DeleteFunc(b.keys(".ref"), func(key string) bool {
		content, _ := b.store.Bytes(key)
		return share.VolumeOf(content) != prefix+"/"+b.name
	})
}

// restorable returns the topic ids of the partitions that a restore of the volume selects.
func (b *broker) restorable() (ids []string) {
	b.t.Helper()
	c := b.catalog()
	names, _, err := c.Partitions(b.t.Context(), c.Volume(b.name))
	b.must(err)
	for _, name := range names {
		l, err := c.Log(b.t.Context(), catalog.Partition{Name: name, Volume: c.Volume(b.name)})
		b.must(err)
		ids = append(ids, l.TopicID)
	}
	return ids
}

// The sweep recreates the missing references of a directory that the broker is deleting. They are
// newer than the manifests, but neither bring the partition back nor hide the next topic of its
// name.
func TestRecreatedReferencesOfRemovedPartition(t *testing.T) {
	for name, want := range map[string][]string{"removed": nil, "recreated": {newID}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				a := w.replicas("a", "b")[0]
				missing := a.references()
				a.rename(renamed)
				if want != nil {
					a.unmount()
					a.fill(newID, 0, 10, "0 0")
					a.mount()
				}
				w.after(settle)
				w.must(w.store.Delete(t.Context(), missing...))
				w.after(20 * time.Minute)
				if now := a.references(); len(missing) != 3 || !slices.Contains(now, missing[0]) {
					t.Fatalf("the sweep has not recreated %q; the references are %q", missing, now)
				}
				if got := a.restorable(); !slices.Equal(got, want) {
					t.Errorf("a restore selects the topics %q, want %q", got, want)
				}
			})
		})
	}
}

// A replica that has moved back adopts the same objects as its predecessor, which the manifests
// still list as being deleted. Its references are the only evidence of it.
func TestReplicaReturnsBeforeTheNextManifest(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		a := w.replicas("a", "b")[0]
		a.rename(renamed)
		w.after(settle)
		a.unmount()
		a.fill(oldID, 0, 30, "0 0")
		w.after(time.Second)
		a.mount()
		w.after(30 * time.Second) // the first manifests take a minute
		if got := a.restorable(); len(a.references()) != 6 || !slices.Equal(got, []string{oldID}) {
			t.Errorf("a restore selects the topics %q; the references are %q", got, a.references())
		}
	})
}
