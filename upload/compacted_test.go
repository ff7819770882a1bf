//go:build system

package upload

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/evict"
)

var (
	backedUp  = retention.Compaction{Upload: true}
	evictable = retention.Compaction{Upload: true, Evict: true}
)

func even(offset uint64) bool { return offset%2 == 0 }

// evictAtOnce makes local retention keep nothing.
func (w *world) evictAtOnce() {
	w.opt.Retention.For = func(string) evict.Rule { return evict.Rule{Tiered: true, Size: evict.Unlimited} }
}

// rollTimes seals n segments of four records.
func (r *table) rollTimes(n int) {
	for range n {
		r.roll(4)
	}
}

func (r *table) wantWhy(want layout.Reason) {
	r.t.Helper()
	if got := r.b.Status().Topics[0].Why; got != string(want) {
		r.t.Errorf("the topic stays local because of %q, want %q", got, want)
	}
}

func (r *table) wantRecovered() *catalog.Reader {
	r.t.Helper()
	l, offsets := r.recovered(nil)
	if next := r.segments[len(r.segments)-1].base; !l.Compacted || l.Next != next || !slices.Equal(offsets, r.offsets()) || len(l.Findings()) > 0 {
		r.t.Fatalf("recovered %v up to %d (compacted: %v), want %v up to %d: %v", offsets, l.Next, l.Compacted, r.offsets(), next, l.Findings())
	}
	return l
}

// A partition that was excluded as compacted is uploaded once the backup is on, is evicted only with
// the rule, and stays readable when both are off again.
func TestCompactedRules(t *testing.T) {
	bubble(t, func(w *world) {
		w.evictAtOnce()
		r := newTable(w, 1, membership.Sharing{}, retention.Compaction{})
		defer r.crash()
		r.b.Gate.Pause()
		r.rollTimes(4)
		r.pass(2, even)
		r.b.Gate.Resume()
		r.after(2 * time.Minute)
		r.want("t-0", "lll")

		r.crash()
		r.rule.Store(&backedUp)
		r.mount()
		r.after(2 * time.Minute)
		r.want("t-0", "uul")
		r.wantWhy(layout.Compaction)
		r.wantRecovered()
		result, err := r.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		if err != nil || stayed(result)[layout.Compaction] != 3 {
			t.Errorf("an explicit eviction left %v: %v", stayed(result), err)
		}

		r.setRule(evictable)
		r.after(time.Minute)
		r.want("t-0", "rrl")
		r.wantWhy("")

		r.setRule(retention.Compaction{})
		r.roll(4)
		r.after(2 * time.Minute)
		r.want("t-0", "rrll")
		r.wantWhy(layout.Compaction)
		if l, _ := r.recovered(nil); !l.Compacted || l.Next != 16 || len(l.Findings()) > 0 {
			t.Errorf("without the rule the log ends at %d: %v", l.Next, l.Findings())
		}
		r.pass(1, even)
		r.after(5 * time.Minute)
		r.want("t-0", "llll")
		if i := slices.IndexFunc(w.store.Keys(), func(key string) bool { return strings.HasSuffix(key, ".log") }); i >= 0 {
			t.Errorf("%s outlives its segment", w.store.Keys()[i])
		}
	})
}

// A volume for which tiering is off uploads no compacted partition either.
func TestCompactedWithTieringOff(t *testing.T) {
	bubble(t, func(w *world) {
		r := newTable(w, 1, membership.Sharing{}, retention.Compaction{})
		defer r.crash()
		r.b.Gate.Pause()
		r.rollTimes(2)
		r.pass(1, even)
		r.do(backing.SetTieringOff(r.v.Disk.State))
		r.crash()
		r.rule.Store(&evictable)
		r.mount()
		r.after(2 * time.Minute)
		r.want("t-0", "lll")
		r.wantWhy(status.ReasonTieringOff)
	})
}

// Kafka's report decides before the first cleaning and after the last one, but not against a cleaner
// that has worked since.
func TestReportedCleanupPolicy(t *testing.T) {
	bubble(t, func(w *world) {
		w.evictAtOnce()
		r := newTable(w, 1, membership.Sharing{}, retention.Compaction{})
		defer r.crash()
		r.setRule(retention.Compaction{Policy: retention.PolicyCompact})
		r.rollTimes(2)
		r.after(time.Minute)
		r.want("t-0", "lll")

		r.crash()
		r.rule.Store(&retention.Compaction{})
		r.mount()
		r.after(time.Minute)
		r.want("t-0", "lll")
		r.pass(1, even)
		r.after(time.Minute)

		deleteOnly := retention.Compaction{Policy: retention.PolicyDelete, Reported: time.Now()}
		r.setRule(deleteOnly)
		r.after(2 * time.Minute)
		r.want("t-0", "rrl")
		r.wantRecovered()

		r.pass(1, even)
		r.after(2 * time.Minute)
		r.want("t-0", "lll")
		r.wantWhy(layout.Compaction)
	})
}

// Retention keeps the segments of a topic whose settings are awaited, and a full disk does not.
func TestTopicSettingsAwaited(t *testing.T) {
	bubble(t, func(w *world) {
		var used atomic.Int64
		w.evictAtOnce()
		w.opt.Retention.DiskHigh, w.opt.Retention.DiskLow = 90, 80
		w.opt.Retention.ForPartition = func(_ *volume.Partition, rule evict.Rule) (evict.Rule, bool) { return rule, false }
		w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Used: used.Load(), Total: 100 << 20}, nil }
		w.fill("t-0", 2)
		w.checkpoint(map[string]uint64{"t-0": 2 * perSegment})
		w.open()
		w.after(time.Hour)
		w.want("t-0", "uul")
		p := w.partition("t-0")
		if stay := w.b.Evictor.LocalRetentions(p, w.b.Evictor.Segments(p))[0]; stay == nil || !stay.TopicUnknown {
			t.Errorf("the first segment stays %+v", stay)
		}
		result, err := w.b.Evictor.EvictNow(w.t.Context(), nil, false, nil)
		if err != nil || result.NotDue[status.ReasonTopicUnknown].Segments != 2 {
			t.Errorf("not due: %v: %v", result.NotDue, err)
		}
		used.Store(95 << 20)
		w.after(time.Minute)
		w.want("t-0", "rrl")
	})
}

// A log whose segments have all shrunk to nothing keeps its end, in a manifest of a version that
// released binaries refuse.
func TestCompactedToNothing(t *testing.T) {
	bubble(t, func(w *world) {
		r := newTable(w, 1, membership.Sharing{}, backedUp)
		defer r.crash()
		r.b.Gate.Pause()
		r.rollTimes(3)
		r.pass(2, func(uint64) bool { return false })
		r.b.Gate.Resume()
		r.after(2 * time.Minute)
		if l := r.wantRecovered(); !slices.Equal(l.Empty, []uint64{0, 8}) {
			t.Errorf("the empty segments are %v", l.Empty)
		}
		key, _ := r.partition("t-0").ManifestKey()
		stored, _ := w.store.Bytes(key)
		unzipped, err := gzip.NewReader(bytes.NewReader(stored))
		w.do(err)
		if text, err := io.ReadAll(unzipped); err != nil || !bytes.HasPrefix(text, []byte(`{"version":2,`)) {
			t.Errorf("the manifest is %s: %v", text, err)
		}
	})
}

// twoTables returns two replicas of 16 records that have compacted them differently.
func twoTables(w *world, share membership.Sharing) (a, b *table) {
	a, b = newTable(w, 1, share, backedUp), newTable(w, 2, share, backedUp)
	a.rollTimes(4)
	b.rollTimes(4)
	a.pass(2, even)
	b.pass(1, func(offset uint64) bool { return offset%4 == 1 })
	w.after(10 * time.Minute)
	return a, b
}

// If a replica's object is lost, the whole chain is another replica's. Without one there is a gap.
func TestCompactedObjectLost(t *testing.T) {
	bubble(t, func(w *world) {
		a, b := twoTables(w, membership.Sharing{})
		a.stopRun()
		b.stopRun()
		a.halt()
		b.halt()
		defer a.close()
		defer b.close()
		asA := func(c *catalog.Catalog, q *catalog.Partition) { q.Volume = c.Volume("v1") }
		if l, offsets := w.recovered(asA); !slices.Equal(offsets, a.offsets()) || len(l.Findings()) > 0 {
			t.Errorf("the own chain has %v: %v", offsets, l.Findings())
		}
		w.do(w.store.Delete(w.t.Context(), a.v.Table.ObjectKey(a.partition("t-0").Segments()[1])))
		if l, offsets := w.recovered(asA); !slices.Equal(offsets, b.offsets()) || len(l.Findings()) > 0 {
			t.Errorf("the other chain has %v: %v", offsets, l.Findings())
		}
		w.do(w.store.Delete(w.t.Context(), b.v.Table.ObjectKey(b.partition("t-0").Segments()[1])))
		l, offsets := w.recovered(asA)
		if losses := catalog.Losses(l.Findings()); !slices.Equal(offsets, []uint64{0, 2, 4, 6}) || len(losses) != 1 || losses[0].From != 8 {
			t.Errorf("without an intact chain the log has %v: %v", offsets, losses)
		}
	})
}

// wantCompactedDirectory checks that a directory has the given segments, and is marked as compacted.
func (w *world) wantCompactedDirectory(root string, want []tableSegment) {
	w.t.Helper()
	dir, err := unix.Open(filepath.Join(root, "t-0"), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	defer unix.Close(dir)
	if state, err := backing.ReadPartition(dir); err != nil || !state.Compacted || state.Never != layout.Compaction {
		w.t.Errorf("the partition's state is %+v: %v", state, err)
	}
	indexes, err := filepath.Glob(filepath.Join(root, "t-0/*.index"))
	if err != nil || len(indexes) != len(want) {
		w.t.Fatalf("the directory has %v, want %v: %v", indexes, want, err)
	}
	for _, s := range want[:len(want)-1] {
		if got, err := os.ReadFile(filepath.Join(root, "t-0", s.name(".txnindex"))); err != nil || !bytes.Equal(got, s.sidecar()) {
			w.t.Errorf("segment %d has the offsets %s, want %v: %v", s.base, got, s.offsets, err)
		}
	}
}

// A restored and a seeded replica each get the segments of one volume.
func TestCompactedRestoreAndSeed(t *testing.T) {
	bubble(t, func(w *world) {
		share := membership.Sharing{Group: "c", Prefix: "p"}
		a, b := twoTables(w, share)
		defer b.crash()
		a.crash()
		b.roll(4)
		w.after(time.Hour)

		restored := t.TempDir()
		root, err := unix.Open(restored, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		w.do(err)
		defer unix.Close(root)
		_, err = restore.Run(w.t.Context(), restore.Options{Root: root, Store: bucket.Plain(w.store), Prefix: "p", SharePrefix: "p", Volume: "v1", TakeOver: true})
		w.do(err)
		w.wantCompactedDirectory(restored, b.segments)

		w.write("meta.properties", []byte("version=1\ncluster.id=c\nnode.id=3\n"))
		w.write(".lock", nil)
		w.tier.Name, w.tier.Share, w.tier.Layout = "v3", share, layout.Kafka
		w.open()
		w.after(time.Second)
		lock, err := w.v.Namespace.Lookup(w.dir("."), ".lock")
		w.do(err)
		w.do(lock.File.AdmitStartup(1))
		lock.File.Opened(true)
		found, err := replicaseed.Find(w.t.Context(), replicaseed.FindOptions{Volume: w.v, Store: bucket.Plain(w.store), Prefix: "p", SharePrefix: "p"}, []string{"t-0"})
		w.do(err)
		w.do(found[0].Seed(w.t.Context(), w.v, func() {}))
		w.wantCompactedDirectory(w.path, b.segments)
	})
}
