//go:build system

package deleted

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload/evict"
)

// busyBroker is a broker that takes random steps, and can be stopped after any of them.
type busyBroker struct {
	*broker
	rng     *rand.Rand
	sealed  []uint64 // the base offsets of the log's sealed segments
	renamed []uint64 // those of the N.log.deleted files
	dir     string   // of the partition; "" once it is gone
}

func (b *busyBroker) act() {
	b.t.Helper()
	n := b.rng.IntN(16)
	isIdle := len(b.renamed) == 0 && len(b.sealed) > 1
	switch {
	case n < 3:
		b.after(time.Duration(b.rng.Int64N(int64(settle))))
	case b.dir == renamed && n == 3:
		b.unlinkAll()
		b.dir = ""
	case b.dir != partition:
	case n < 7:
		b.sealed = append(b.sealed, b.active)
		b.produce(b.end + perSegment)
		b.roll()
	case n < 9:
		b.unlinkSegments(b.renamed...)
		b.renamed = nil
	case n < 13 && isIdle && b.compacted:
		b.beginCleaning(b.sealed...)
		b.renamed, b.sealed = b.sealed, b.sealed[:1:1]
	case n < 13 && isIdle:
		b.beginRetention(b.sealed[0])
		b.renamed, b.sealed = b.sealed[:1], b.sealed[1:]
	case n == 13:
		b.rename(renamed)
		b.dir = renamed
	case n == 14:
		b.remount()
	}
	b.t.Logf("%s: step %d leaves %v and the deleted %v in %q", b.name, n, b.sealed, b.renamed, b.dir)
}

func (b *busyBroker) run(steps int) {
	for range b.rng.IntN(steps + 1) {
		b.act()
	}
}

// tieringOff is `tierfs rehydrate --off`.
func (b *broker) tieringOff() {
	b.t.Helper()
	if r, err := b.loops.Evictor.Rehydrate(b.t.Context(), evict.RehydrateOptions{Off: true}); err != nil || len(r.Stayed) > 0 {
		b.t.Fatalf("%s: rehydrate: %v; still remote: %v", b.name, err, r.Stayed)
	}
}

// leave unmounts as the daemon does, and checks that the directory is plain.
func (b *broker) leave() {
	b.t.Helper()
	b.stop()
	if b.backup != nil {
		b.must(b.backup.Finish(b.t.Context()))
	}
	b.manifests.Finish(b.t.Context())
	if done, err := b.volume.Decommission(b.t.Context()); !done || err != nil {
		b.t.Fatalf("%s: decommissioned is %v, with the error %v", b.name, done, err)
	}
	b.must(backing.SetHasTails(b.volume.Disk.State, false))
	b.kill()

	if left, err := backing.HandBack(b.t.Context(), b.Root); err != nil || left != (backing.HandBackResult{}) {
		b.t.Fatalf("%s: the hand-back leaves %+v, with the error %v", b.name, left, err)
	}
	b.must(filepath.WalkDir(b.Dir, func(path string, e fs.DirEntry, err error) error {
		if _, visible := backing.Visible(e.Name()); e.Name() != backing.PartitionFile && (!visible || strings.HasSuffix(path, backing.RemoteSuffix)) {
			b.t.Errorf("%s remains", path)
		}
		return err
	}))
}

// Brokers leave one after the other, each at a random moment of its life. Those that remain still need
// the shared objects for their own rehydration.
func TestLeavingAtAnyMoment(t *testing.T) {
	for i := range 12 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			rng := seedtest.Rand(t)
			bubble(t, i%4 > 0, func(t *testing.T, w *world) {
				compacts, hasTails := rng.IntN(3) == 0, rng.IntN(2) == 0
				var all []*busyBroker
				for node := range 1 + rng.IntN(3) {
					b := w.keeping(fmt.Sprint("b", node), node+1, func(b *broker) { b.compacted, b.tails = compacts, hasTails })
					all = append(all, &busyBroker{broker: b, rng: rng, sealed: []uint64{0, 10, 20, 30}, dir: partition})
				}
				delayPuts(w, rng.Uint64())

				for _, b := range all {
					b.run(10)
				}
				for _, b := range all {
					b.keep = -1 // the first step of the manual
					b.remount()
					b.run(4)
					b.tieringOff()
					b.run(3)
					b.leave()
					b.wantLocalLog()
				}
				if left := w.store.Keys(); len(left) > 0 {
					t.Errorf("the store still has %q", left)
				}
			})
		})
	}
}

// delayPuts keeps uploads in flight for a while.
func delayPuts(w *world, seed uint64) {
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(seed, 0))
	w.store.SetHook(func(ctx context.Context, op, key string) error {
		if op != "put" || !strings.HasSuffix(key, ".log") {
			return nil
		}
		mu.Lock()
		delay := time.Duration(rng.Int64N(int64(20 * time.Second)))
		mu.Unlock()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(delay):
			return nil
		}
	})
}

// wantLocalLog checks that the backing directory has each sealed segment, with its last batch.
func (b *busyBroker) wantLocalLog() {
	b.t.Helper()
	if b.dir != partition {
		return
	}
	for _, start := range b.sealed {
		got, err := os.ReadFile(filepath.Join(b.Dir, partition, backing.SegmentName(start)))
		b.must(err)
		isBatch := func(base uint64) bool { return bytes.HasSuffix(got, batch(base-perBatch)) }
		if !slices.ContainsFunc(append(slices.Clone(b.sealed[1:]), b.active), isBatch) {
			b.t.Errorf("%s: the segment at offset %d has other bytes than were produced", b.name, start)
		}
	}
}

// A file that is no longer a segment of a log can be remote too.
func TestLeavingRehydratesOtherFiles(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a := w.keeping("a", 1, func(b *broker) { b.keep = -1 })
		a.beginRetention(0)
		a.In(partition, func(d volume.Dir) {
			a.In(".", func(root volume.Dir) {
				w.must(a.volume.Namespace.Rename(d, backing.SegmentName(0)+".deleted", root, "saved.deleted", 0))
			})
		})
		a.tieringOff()
		a.leave()
		want, _ := content(oldID, 0)
		if got, err := os.ReadFile(filepath.Join(a.Dir, "saved.deleted")); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the file has %d of %d bytes: %v", len(got), len(want), err)
		}
	})
}

// An object may be the only copy of a segment that has vanished, so both steps fail until that is settled.
func TestLeavingWithHole(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a := w.keeping("a", 1)
		a.unmount()
		w.must(os.Remove(filepath.Join(a.Dir, partition, backing.RemoteName(backing.SegmentName(10)))))
		a.history = nil
		a.keep = -1
		a.mount()
		r, err := a.loops.Evictor.Rehydrate(t.Context(), evict.RehydrateOptions{Off: true})
		if err != nil || len(r.Stayed) == 0 {
			t.Errorf("rehydrate: %v; still remote: %v", err, r.Stayed)
		}
		a.stop()
		if done, err := a.volume.Decommission(t.Context()); done || !errors.Is(err, volume.ErrStoreNeeded) || w.copies(10) == 0 {
			t.Errorf("decommissioned is %v, with the error %v", done, err)
		}
	})
}

// An operator who has not asked to leave may still rename a deleted directory back after the unmount.
func TestUnmountKeepsDeletedDirectory(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a := w.keeping("a", 1)
		a.unmount()
		w.must(os.Mkdir(filepath.Join(a.Dir, "other-0"), 0o755))
		w.must(os.WriteFile(filepath.Join(a.Dir, "other-0", backing.SegmentName(0)), nil, 0o644))
		a.mount()
		_, err := a.loops.Evictor.Rehydrate(t.Context(), evict.RehydrateOptions{Off: true, Topics: func(topic string) bool { return topic == "other" }})
		w.must(err)
		a.rename(renamed)
		a.stop()

		done, err := a.volume.Decommission(t.Context())

		_, errMarker := os.Stat(filepath.Join(a.Dir, renamed, backing.RemoteName(backing.SegmentName(10))))
		if done || err != nil || errMarker != nil {
			t.Errorf("decommissioned is %v, with the error %v; the marker: %v", done, err, errMarker)
		}
	})
}
