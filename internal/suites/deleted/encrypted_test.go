//go:build system

package deleted

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/upload/housekeep/redundancy"
)

func (w *world) newKey() codec.StaticKeys {
	key, err := codec.NewKey()
	w.must(err)
	w.ring = append(w.ring, key)
	return codec.StaticKeys{key}
}

// replica returns a mounted broker with these keys, which has uploaded the offsets 0 to 39.
func (w *world) replica(name string, node int, keys codec.Keys) *broker {
	b := w.broker(name, node)
	b.mountKeys = keys
	b.fill(oldID, 0, 40, "0 0")
	b.mount()
	w.after(settle)
	return b
}

// plain returns the keys that contain a text and whose objects are not encrypted.
func (w *world) plain(text string) []string {
	return slices.DeleteFunc(w.keys(text), func(key string) bool {
		b, _ := w.store.Bytes(key)
		return codec.IsEncrypted(b)
	})
}

// reloadable encrypts once on is set.
type reloadable struct {
	codec.StaticKeys
	on atomic.Bool
}

func (r *reloadable) Active(ctx context.Context) (*codec.Key, error) {
	if !r.on.Load() {
		return nil, nil
	}
	return r.StaticKeys.Active(ctx)
}

// A reload encrypts the existing manifests, once.
func TestTurningEncryptionOn(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		bubble(t, true, func(t *testing.T, w *world) {
			keys, want := &reloadable{StaticKeys: w.newKey()}, "old exists 0-40"
			if b := w.replica("a", 1, keys); deleted {
				b.remove()
				w.after(settle)
				want = "old deleted 0-40"
			}
			if before := slices.Concat(w.plain("/manifest"), w.plain("/deleted-")); len(before) != 2 {
				t.Fatalf("the plain manifests are %q", before)
			}
			keys.on.Store(true)
			w.after(2 * time.Minute)
			manifests := slices.Concat(w.keys("/manifest"), w.keys("/deleted-"))
			if left := slices.Concat(w.plain("/manifest"), w.plain("/deleted-")); len(left) > 0 {
				t.Errorf("%q are still plain", left)
			}
			w.store.SetHook(func(_ context.Context, op, key string) error {
				if op == "put" && slices.Contains(manifests, key) {
					t.Errorf("%s is written again", key)
				}
				return nil
			})
			w.after(settle)
			w.want(want)
		})
	}
}

// A plain replica and two with different digest keys have one history, and replace each other's
// copies.
func TestMixedReplicas(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		all := []*broker{w.replica("a", 1, nil)}
		plain := w.keys(".log")
		all = append(all, w.replica("b", 2, w.newKey()))
		w.want("old exists 0-40")
		all = append(all, w.replica("c", 3, w.newKey()))
		w.want("old exists 0-40")
		for _, b := range all {
			b.remount() // it reads the members of its group
			w.after(settle)
			var m redundancy.Monitor
			w.must(m.Pass(t.Context(), bucket.Plain(w.store), b.volume))
			if r := m.Report(); len(r.Diverged) > 0 || r.Ratio < 2 {
				t.Errorf("%s: %+v", b.name, r)
			}
			b.kill()
		}
		w.must(w.store.Delete(t.Context(), plain...))
		c := w.catalog()
		l, err := c.OpenLog(t.Context(), catalog.Partition{Name: partition, Volume: c.Volume("a")})
		w.must(err)
		if l.Next != 40 || len(l.Segments) != 4 || len(l.Segments[0].Copies) != 2 || len(catalog.Losses(l.Findings())) > 0 {
			t.Errorf("the log ends at %d, with the findings %v", l.Next, l.Findings())
		}
	})
}

// Without the key, commands fail and change nothing.
func TestCommandsNeedTheKey(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		w.replica("a", 1, w.newKey()).unmount()
		ring, before := w.ring, w.store.Keys()
		w.ring = nil
		restored, restoreErr := w.disk("a").restore()
		_, gcErr := gc.Prepare(t.Context(), gc.Options{Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix}, gc.Target{Volume: "a"})
		if restored || !errors.Is(restoreErr, codec.ErrKey) || !errors.Is(gcErr, codec.ErrKey) || !slices.Equal(before, w.store.Keys()) {
			t.Errorf("restore: %v; gc: %v", restoreErr, gcErr)
		}
		w.ring = ring
		b := w.disk("a")
		if restored, err := b.restore(); !restored || err != nil {
			t.Fatalf("restored %v: %v", restored, err)
		}

		file := filepath.Join(b.Dir, partition, backing.RemoteName(backing.SegmentName(10)))
		intact, err := os.ReadFile(file)
		w.must(errors.Join(err, os.WriteFile(file, []byte("damaged"), 0o644)))
		rules, err := layout.Find(layout.Kafka, 0)
		w.must(err)
		_, err = check.Repair(t.Context(), check.RepairOptions{
			Options: check.Options{Root: b.Root, Store: bucket.New(w.store, ring), Rules: rules, Progress: func(check.Progress) {}, Report: func(check.Finding) {}},
			Prefix:  prefix, Repaired: func(string, string) {},
		})
		if got, _ := os.ReadFile(file); err != nil || len(got) != len(intact) || !bytes.Equal(got[:104], intact[:104]) {
			t.Errorf("the repair leaves the marker %x: %v", got, err)
		}
	})
}

// A restored volume that is mounted without its key does not sweep the topic that it keeps.
func TestDeletedTopicOutlastsAMissingKey(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.replica("a", 1, w.newKey())
		b.remove()
		w.after(settle)
		b.kill()
		w.must(os.RemoveAll(filepath.Join(b.Dir, backing.StateDir, bucket.DeletedDir)))
		b.mountKeys = archivedKeys{}
		b.mount()
		w.after(period / 2)
		w.want("old deleted 0-40")
	})
}

// archivedKeys cannot read its key objects.
type archivedKeys struct{ codec.StaticKeys }

func (archivedKeys) Lookup(context.Context, string) (*codec.Key, error) {
	return nil, objstore.ErrArchived
}
