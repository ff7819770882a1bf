//go:build system

package deleted

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// rmUnmounted unmounts, and removes the backing files that match some patterns.
func (b *broker) rmUnmounted(patterns ...string) {
	b.t.Helper()
	b.unmount()
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join(b.Dir, pattern))
		b.must(err)
		if len(paths) == 0 {
			b.t.Fatalf("no file matches %s", pattern)
		}
		for _, path := range paths {
			b.must(os.RemoveAll(path))
		}
	}
}

// wantKeptAsRemoved checks that the removal of everyState's partition is reported, and that its log
// stays in the store.
func (b *broker) wantKeptAsRemoved() {
	b.t.Helper()
	b.after(b.keep - settle)
	if paths := b.volume.Deleted.RemovedManually(); len(paths) != 1 {
		b.t.Errorf("%v count as removed by an operator", paths)
	}
	b.wantLogs("0-65", "0-65")
}

func TestUnmountedDirectory(t *testing.T) {
	for name, pattern := range map[string]string{"directory": partition, "its files": partition + "/[^.]*", "everything": "[^.]*"} {
		t.Run(name, func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				b := w.everyState("a", 1)
				b.rmUnmounted(pattern)
				b.mount()
				b.remount()
				w.after(b.keep - settle)
				w.wantLogs("0-65", "0-65")
				if finals := w.keys("/deleted-"); len(finals) != 1 {
					t.Errorf("the final manifests are %v", finals)
				}
				w.after(3 * settle)
				if left := w.keys("/" + partition + "/"); len(left) > 0 {
					t.Errorf("%q remain after their time", left)
				}
			})
		})
	}
}

// The stray directory of an earlier topic has segments with the same base offsets.
func TestUnmountedBesideAStray(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		const stray = partition + ".0123456789abcdef0123456789abcdef-stray"
		b := w.everyState("a", 1)
		b.rmUnmounted(partition)
		b.fill(newID, 0, 70, "0 0")
		b.must(os.Rename(filepath.Join(b.Dir, partition), filepath.Join(b.Dir, stray)))

		b.mount()
		b.wantKeptAsRemoved()
	})
}

// The segment at 40 is local, and leaves its marker behind.
func TestUnmountedSegments(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.everyState("a", 1)
		b.rmUnmounted(partition+"/0*[0-3]0.*", partition+"/*40.log", partition+"/*40.*index")
		b.mount()
		w.after(settle)
		w.wantLogs("0-65", "0-65")
		b.serveAfterRestart()
		w.after(period * 3 / 4)
		w.wantLogs("50-65", "0-65")
		w.after(4 * period)
		w.wantInBucket("50-65")
	})
}

func TestUnmountedCompacted(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.keeping("a", 1, compacted, longKeep)
		b.rmUnmounted(partition + "/0*[01]0.*")
		b.mount()
		b.serveAfterRestart()
		w.after(period * 3 / 4)
		w.wantLogs("20-40", "0-40")
	})
}

func withoutBackup(b *broker) { b.history, b.keep = nil, 0 }

// missing returns the base offsets of the missing segments.
func (b *broker) missing() (starts []uint64) {
	for _, m := range b.volume.Damage.Missing() {
		starts = append(starts, m.Record.Start)
	}
	return starts
}

// Only the stored manifest names the upload of a segment that has lost its marker too.
func TestUnmountedSegmentIsMissing(t *testing.T) {
	for name, c := range map[string]struct {
		changes []func(*broker)
		pattern string
		want    []uint64
	}{
		"all its files": {[]func(*broker){withoutBackup}, "/0*10.*", []uint64{10}},
		"its marker":    {[]func(*broker){withoutBackup}, "/0*10.remote", []uint64{10}},
		"neighbors":     {[]func(*broker){withoutBackup}, "/0*[23]0.*", []uint64{20, 30}},
		"the oldest":    {[]func(*broker){withoutBackup}, "/0*00.*", []uint64{0}},
		"backup":        {nil, "/0*10.*", []uint64{10}},
		"compacted":     {[]func(*broker){compacted}, "/0*10.*", []uint64{10}},
	} {
		t.Run(name, func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				b := w.keeping("a", 1, c.changes...)
				b.rmUnmounted(partition + c.pattern)
				b.mount()

				for range 2 {
					w.after(3 * period)
					if got := b.missing(); !slices.Equal(got, c.want) {
						t.Errorf("the missing segments are %v, want %v", got, c.want)
					}
					w.wantInBucket("0-40")
					b.remount()
				}
			})
		})
	}
}

// The broker writes the offsets again, in other segments, before the mount can read the stored manifest.
func TestRewrittenLogHasNoMissingSegment(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.keeping("a", 1, withoutBackup)
		b.rmUnmounted(partition + "/0*")
		b.fill(oldID, 0, 10, "0 0")
		b.must(os.Rename(filepath.Join(b.Dir, partition, backing.SegmentName(10)), filepath.Join(b.Dir, partition, backing.SegmentName(40))))

		b.mount()
		w.after(settle)
		if got := b.missing(); len(got) > 0 {
			t.Errorf("the missing segments are %v", got)
		}
	})
}

func TestUnmountedWithOnlyATail(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		w.refuseSegments()
		b := w.keeping("a", 1, withTails)
		b.rmUnmounted(partition)
		b.mount()
		w.after(period / 2)
		b.replacement()
	})
}

// The broker uses the offsets again before the mount can read the stored manifests.
func TestUnmountedDuringOutage(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.everyState("a", 1)
		b.rmUnmounted(partition)
		b.fill(oldID, 0, 0, "2 0")
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "get" && strings.Contains(key, "/manifest-") {
				return objstore.ErrTransient
			}
			return nil
		})
		b.mount()
		w.after(period / 2)
		w.store.SetHook(nil)
		w.after(settle)
		b.serve()
		w.after(period / 2)

		q := catalog.AttachQuery{Partition: catalog.Partition{Name: partition, TopicID: oldID, Cluster: cluster}, Start: new(uint64(0)), End: 65}
		q.Point = clusterstate.Log{End: 65, Epoch: 0}
		if got := ranges(w.readQuery(q)); got != "0-65" {
			t.Errorf("the log of the point before the removal is %q", got)
		}
	})
}

// The stored manifests are outdated after a crash, but the broker's own deletions are not manual.
func TestCrashIsNoRemoval(t *testing.T) {
	for name, remove := range map[string]func(*broker){
		"renamed":   func(b *broker) { b.beginRetention(0) },
		"unlinked":  func(b *broker) { b.deleteSegment(0) },
		"collected": func(b *broker) { b.deleteSegment(0); b.after(2 * settle) },
		"topic":     (*broker).remove,
		"stray":     func(b *broker) { b.rename(partition + ".0123456789abcdef0123456789abcdef-stray") },
	} {
		t.Run(name, func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				b := w.replicas("a")[0]
				w.store.SetHook(func(_ context.Context, op, key string) error {
					if op == "put" && strings.Contains(key, "/manifest") {
						return objstore.ErrTransient
					}
					return nil
				})
				remove(b)
				b.remount()
				w.after(time.Minute)
				if paths := b.volume.Deleted.RemovedManually(); len(paths) > 0 {
					t.Errorf("%v count as removed by an operator", paths)
				}
				if starts := b.missing(); len(starts) > 0 {
					t.Errorf("the segments at %v count as missing", starts)
				}
			})
		})
	}
}

// failManifests fails the reads of partition manifests, and counts them.
func (w *world) failManifests(err error) *atomic.Int64 {
	var reads atomic.Int64
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if op != "get" || !strings.Contains(key, "/manifest-") {
			return nil
		}
		reads.Add(1)
		return err
	})
	return &reads
}

func TestResumeAfterSecondStart(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.everyState("a", 1)
		b.rmUnmounted(partition+"/*40.log", partition+"/*40.*index")
		w.failManifests(objstore.ErrTransient)
		b.mount()
		b.kill()
		w.refuseSegments()
		b.mount()
		w.after(period * 3 / 4)
		if n := b.volume.Deleted.HistoryUsage().Segments; n != 1 {
			t.Errorf("the history has %d segments", n)
		}
		w.wantInBucket("0-65")
	})
}

func TestResumeReadsOnlyChangedLogs(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		reads := w.failManifests(objstore.ErrAuth)
		b.remount()
		if n := reads.Load(); n > 0 {
			t.Errorf("an ordinary restart reads %d partition manifests", n)
		}

		b.rmUnmounted(partition + "/0*10.*")
		b.mount()
		w.must(b.volume.Resume(t.Context())) // a refusal must not stop the backup
		if reads.Load() != 2 {
			t.Errorf("the changed log is read %d times", reads.Load())
		}
	})
}

func TestResumeAfterOneRefusal(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		b := w.everyState("a", 1)
		b.rmUnmounted(partition)
		var refused atomic.Bool
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "get" && strings.Contains(key, "/manifest-") && !refused.Swap(true) {
				return objstore.ErrAuth
			}
			return nil
		})

		b.mount()
		b.wantKeptAsRemoved()
	})
}

func TestResumeAfterBrokerWithoutMount(t *testing.T) {
	for name, c := range map[string]struct{ removed, file, content string }{
		"retention": {"/0*00.*", partition + "/" + bucket.LeaderEpochFile, "0\n1\n0 10\n"},
		"cleaner":   {"/0*10.*", "cleaner-offset-checkpoint", "0\n1\nt 0 40\n"},
		"topic":     {"", bucket.WatermarkFile, "0\n1\nother 0 0\n"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				b := w.keeping("a", 1)
				b.rmUnmounted(partition + c.removed)
				b.write(c.file, c.content)
				b.mount()
				w.after(period / 2)
				w.wantInBucket("0-40")
				if paths := b.volume.Deleted.RemovedManually(); len(paths) > 0 {
					t.Errorf("%v count as removed by an operator", paths)
				}
			})
		})
	}
}

// A broker that starts unlinks the segments of its last retention in any order.
func TestResumeRetentionIsNoRemoval(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		b.beginRetention(0, 10)
		b.remount()
		b.unlinkSegments(10)
		w.after(time.Minute)
		b.unlinkSegments(0)
		w.after(settle)
		b.replacement()
	})
}
