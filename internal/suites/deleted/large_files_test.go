//go:build system

package deleted

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/restore"
)

func snapshotAt(offset uint64) string {
	return partition + "/" + segment.FormatBaseOffset(offset) + ".snapshot"
}

// enlarge gives a file a size, and creates it if necessary.
func (b *broker) enlarge(name string, size int64) {
	b.t.Helper()
	f, err := os.OpenFile(filepath.Join(b.Dir, name), os.O_WRONLY|os.O_CREATE, 0o644)
	b.must(err)
	b.must(f.Truncate(size))
	b.must(f.Close())
}

// restored restores a volume onto a new disk, and returns that disk and the notes of the report.
func (w *world) restored(name string) (*broker, string) {
	w.t.Helper()
	b := w.disk(name)
	result, err := restore.Run(w.t.Context(), restore.Options{
		Root: b.Root, Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix, Volume: name, Explicit: true, BrokerOnly: true, TakeOver: true,
	})
	w.must(err)
	if result.Segments != 3 {
		w.t.Errorf("%d segments are restored: %q", result.Segments, result.Notes)
	}
	return b, strings.Join(result.Notes, "\n")
}

func TestLargeFileCostsNoRecords(t *testing.T) {
	for _, file := range []string{snapshotAt(30), partition + "/" + bucket.LeaderEpochFile} {
		t.Run("deleted topic with "+filepath.Ext(file), func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				a := w.replicas("a")[0]
				a.enlarge(file, 5<<20)
				a.remove()
				w.after(settle)
				w.want("old deleted 0-30")
			})
		})
		t.Run("history with "+filepath.Ext(file), func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				a := w.keeping("a", 1)
				a.enlarge(file, 5<<20)
				a.deleteSegment(0)
				w.after(settle)
				w.wantInBucket("0-40")
			})
		})
	}
}

// A snapshot that is too large for a manifest is rebuilt by Kafka from the previous one. If Kafka
// cannot do that, the report says so.
func TestProducerStateAfterRestore(t *testing.T) {
	const rebuilt, lost = "Kafka rebuilds it from the previous snapshot", "the state of the producers is not restored"
	for _, test := range []struct {
		name     string
		ids      int
		previous int64 // the size of the snapshot before the last segment, if it is not that of the ids
		start    uint64
		want     []string
	}{
		{name: "small", ids: 91_000},
		{name: "large", ids: 92_000, want: []string{rebuilt}},
		{name: "too large for the sidecar", ids: 92_000, previous: 64<<20 + 1, want: []string{lost}},
		{name: "at the log start", ids: 92_000, start: 20, want: []string{lost}},
	} {
		t.Run(test.name, func(t *testing.T) {
			snapshot := string(kafka.SnapshotOf(nil)) + strings.Repeat("x", 46*test.ids)
			bubble(t, true, func(t *testing.T, w *world) {
				a := w.broker("a", 1)
				a.fill(oldID, test.start, test.start+30, "0 0")
				last := test.start + 20
				a.write(snapshotAt(last), snapshot)
				a.write(snapshotAt(last+perSegment), snapshot)
				if test.previous > 0 {
					a.enlarge(snapshotAt(last), test.previous)
				}
				a.mount()
				w.after(settle)
				if test.start > 0 {
					a.checkpoint(bucket.LogStartFile, last+1)
				}
				a.unmount()

				fresh := w.disk("a")
				result, err := restore.Run(t.Context(), restore.Options{
					Root: fresh.Root, Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix, Volume: "a", Explicit: true, TakeOver: true,
				})
				w.must(err)
				notes := strings.Join(result.Notes, "\n")
				for _, text := range []string{rebuilt, lost} {
					if strings.Contains(notes, text) != slices.Contains(test.want, text) {
						t.Errorf("want %q in the notes:\n%s", test.want, notes)
					}
				}
				if got, _ := os.ReadFile(filepath.Join(fresh.Dir, snapshotAt(last))); test.previous == 0 && string(got) != snapshot {
					t.Errorf("the previous snapshot has %d of %d bytes", len(got), len(snapshot))
				}
			})
		})
	}
}

// The volume's manifest lists a partition whose own manifest has never reached the store.
func TestRestoreOfPartitionWithFault(t *testing.T) {
	t.Run("refused manifest", func(t *testing.T) {
		eachMode(t, func(t *testing.T, w *world) {
			w.store.SetHook(func(_ context.Context, op, key string) error {
				if op == "put" && strings.Contains(key, "/manifest-") {
					return objstore.ErrTooLarge
				}
				return nil
			})
			w.replicas("a")[0].unmount()
			w.store.SetHook(nil)
			fresh, _ := w.restored("a")
			if _, err := os.Stat(filepath.Join(fresh.Dir, bucket.MetaFile)); err != nil {
				t.Error(err)
			}
		})
	})
	t.Run("unreadable file", func(t *testing.T) {
		eachMode(t, func(t *testing.T, w *world) {
			a := w.replicas("a")[0]
			a.enlarge(partition+"/"+bucket.LeaderEpochFile, 5<<20)
			a.unmount()
			if _, notes := w.restored("a"); !strings.Contains(notes, bucket.LeaderEpochFile) {
				t.Errorf("the notes do not name the file:\n%s", notes)
			}
		})
	})
}
