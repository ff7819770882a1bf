//go:build system

package deleted

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/metrics/alert"
)

// problems returns the conditions in the status, and the kinds of the findings of a check.
func (b *broker) problems() (all []string) {
	for _, a := range alert.Active(b.log) {
		all = append(all, a.Condition)
	}
	rules, err := layout.Find(layout.Kafka, 0)
	b.must(err)
	_, err = check.Run(b.t.Context(), check.Options{
		Root: b.Root, Store: bucket.Plain(b.store), Rules: rules, Progress: func(check.Progress) {},
		Report: func(f check.Finding) { all = append(all, "check:"+string(f.Kind)) },
	})
	b.must(err)
	return all
}

func (b *broker) wantProblems(want ...string) {
	b.t.Helper()
	if got := b.problems(); !slices.Equal(got, want) {
		b.t.Errorf("the problems are %q, want %q", got, want)
	}
}

func (b *broker) restoreOlder() error {
	_, err := restore.Run(b.t.Context(), restore.Options{Root: b.Root, Store: bucket.Plain(b.store), Prefix: prefix, SharePrefix: prefix, Volume: b.name, Older: true})
	return err
}

// The status and a check report a removal, and the restore that they advise undoes it.
func TestAdviceAfterRemoval(t *testing.T) {
	holes := map[string]int{"oldest": 2, "middle": 1, "unmounted": 1} // a check also names each missing segment
	for name, remove := range map[string]func(*broker){
		"oldest":     func(b *broker) { b.rmSegments(0, 10) },
		"middle":     func(b *broker) { b.rmSegments(10) },
		"directory":  func(b *broker) { b.rmDir(partition) },
		"everything": func(b *broker) { b.rm(b.files(".")...); b.rmDir(partition); b.remount() },
		"old files":  func(b *broker) { b.rm(bucket.MetaFile, partition+"/"+bucket.TopicFile) },
		"unmounted":  func(b *broker) { b.rmUnmounted(partition + "/0*00.*"); b.mount() },
	} {
		t.Run(name, func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				b := w.keeping("a", 1, withTails)
				b.produce(45)
				w.after(settle)
				remove(b)
				w.after(settle)
				want := []string{"removed-files", "check:removed-files"}
				b.wantProblems(append(want, slices.Repeat([]string{"check:hole"}, holes[name])...)...)

				b.unmount()
				w.must(b.restoreOlder())
				b.mount()
				w.after(period + 3*settle) // the final manifest must not take the restored uploads along
				b.wantProblems()
				b.wantWhole()
				w.wantLogs("0-45", "0-45")
			})
		})
	}
}

// renewInode replaces a file of the partition by a copy whose inode is newer than that of another file.
func (b *broker) renewInode(name, older string) {
	dir := filepath.Join(b.Dir, partition)
	birth := func(name string) int64 { return linux.Birth(unix.AT_FDCWD, filepath.Join(dir, name)) }
	content, err := os.ReadFile(filepath.Join(dir, name))
	b.must(err)
	for birth(name) <= birth(older) { // testrules: the kernel's clock ticks outside of the bubble
		b.must(os.WriteFile(filepath.Join(dir, "copy"), content, 0o644))
		b.must(os.Rename(filepath.Join(dir, "copy"), filepath.Join(dir, name)))
	}
}

// A partition that is newer than the store gets its oldest segments back in place. A compacted one does not
// once the cleaner has run without them, because it may have dropped the tombstones of their keys.
func TestOldestSegmentReturnsInPlace(t *testing.T) {
	for name, c := range map[string]struct {
		changes  []func(*broker)
		replaced bool // the first segment that is left has a new inode
		returns  bool
	}{
		"plain":                        {nil, false, true},
		"compacted":                    {[]func(*broker){compacted}, false, true},
		"compacted, after the cleaner": {[]func(*broker){compacted}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				b := w.keeping("a", 1, c.changes...)
				b.produce(45)
				b.rmSegments(0)
				b.unmount()
				if c.replaced {
					b.renewInode(backing.SegmentName(10), backing.UploadedName(backing.SegmentName(0)))
				}

				err := b.restoreOlder()
				_, absent := os.Stat(filepath.Join(b.Dir, partition, backing.RemoteName(backing.SegmentName(0))))
				if (err == nil) != c.returns || (absent == nil) != c.returns {
					t.Errorf("the restore returns %v; the segment: %v", err, absent)
				}
			})
		})
	}
}

// A running broker brings the replica back within seconds, but the status must keep a trace.
func TestRemovalBesideRunningBroker(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		b.rmSegments(10)
		b.serve()
		w.after(time.Minute)

		active := alert.Active(b.log)
		if len(active) != 1 || !strings.Contains(active[0].Message, "files were removed") {
			t.Errorf("the status has %+v", active)
		}
	})
}

func (b *broker) wantWhole() {
	b.t.Helper()
	p, ok := b.volume.Table.PartitionOf(partition)
	if !ok || len(p.Segments()) != 5 || p.Reason() != "" {
		b.t.Errorf("the directory has %q", b.files(partition))
	}
}

func TestOlderBeforeAnyMount(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		b.rmUnmounted(partition + "/0*00.*")
		w.must(b.restoreOlder())
		b.mount()
		b.wantWhole()
	})
}

func TestOlderKeepsNewerRemains(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		b.produce(45)
		b.rmSegments(10)
		b.unmount()
		err := b.restoreOlder()
		active, _ := os.ReadFile(filepath.Join(b.Dir, partition, backing.SegmentName(40)))
		if !errors.Is(err, restore.ErrIncomplete) || !slices.Equal(active, batch(40)) {
			t.Errorf("the active segment has %d bytes, and the error is %v", len(active), err)
		}
	})
}

func TestOlderPutsOldestSegmentIntoNewerLog(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		b.produce(45)
		b.rmSegments(0)
		b.unmount()
		w.must(b.restoreOlder())
		active, _ := os.ReadFile(filepath.Join(b.Dir, partition, backing.SegmentName(40)))
		if !slices.Equal(active, batch(40)) {
			t.Errorf("the active segment has %d bytes", len(active))
		}

		b.mount()
		w.after(settle)
		b.serve()
		w.after(settle)
		b.wantWhole()
		w.after(time.Hour) // the status keeps a trace of the removal; see TestRemovalBesideRunningBroker
		b.wantProblems()
	})
}

func TestOlderWithSurvivingMetadata(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		w.must(os.Mkdir(filepath.Join(b.Dir, filepath.Dir(bucket.QuorumFile)), 0o755))
		b.write(bucket.QuorumFile, `{"currentVoters":[{"voterId":1}]}`)
		b.rmUnmounted(partition, bucket.MetaFile)
		w.must(b.restoreOlder())
		_, err := os.Stat(filepath.Join(b.Dir, bucket.MetaFile))
		w.must(err)
	})
}

func TestNoAdviceForUnassignedPartition(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		b.rmDir(partition)
		w.after(settle)
		b.write(bucket.WatermarkFile, "0\n1\nother 0 0\n")
		w.after(settle)
		b.wantProblems()
	})
}

func TestBackupWithoutMetaFile(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1, withTails)
		b.rm(bucket.MetaFile)
		b.produce(45)
		w.after(settle)
		w.wantLogs("0-45", "0-45")
		b.remount()
		b.produce(50)
		w.after(settle)
		w.wantLogs("0-50", "0-50")
		b.wantProblems(bucket.MetaFile)
	})
}

// Until a broker has started without it, a removed segment is part of the log that a restore brings back.
func TestRestoreBesideCleanupJob(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		b.rmSegments(0)
		b.serve()
		w.after(settle)

		next := b.replacement()
		next.mount()
		next.wantWhole()
	})
}

// A restore fails while the history has what it omits, unless the broker would have deleted that too.
func TestRestoreAfterCleanupJob(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*broker)
		want error
	}{
		"soon":          {func(*broker) {}, restore.ErrIncomplete},
		"later":         {func(b *broker) { b.after(period * 3 / 4) }, restore.ErrIncomplete},
		"retention":     {func(b *broker) { b.retention(10) }, nil},
		"DeleteRecords": {func(b *broker) { b.checkpoint(bucket.LogStartFile, 15) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				b := w.keeping("a", 1)
				b.rmSegments(0)
				b.load()
				b.serve()
				c.then(b)
				w.after(settle)
				b.unmount()
				if restored, err := w.disk("a").restore(); !restored || !errors.Is(err, c.want) {
					t.Errorf("restored is %v, with the error %v", restored, err)
				}
			})
		})
	}
}
