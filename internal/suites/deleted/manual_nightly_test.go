//go:build nightly

package deleted

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
)

func TestRemoveSegments(t *testing.T) {
	for name, c := range map[string]struct {
		starts         []uint64
		current, later string
	}{
		"oldest":       {[]uint64{0, 10, 20, 30, 40, 50}, "60-65", "60-65"}, // although 50 was in the pack of 60
		"newest first": {[]uint64{20, 10, 0}, "30-65", "30-65"},
		"middle":       {[]uint64{10}, "0-65", "0-65"}, // it waits for `tierfs evict`
	} {
		t.Run(name, func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				b := w.everyState("a", 1)
				b.rmSegments(c.starts...)
				w.after(settle)
				w.wantLogs("0-65", "0-65") // no broker has moved the log start offset

				b.serveAfterRestart()
				w.after(period * 3 / 4)
				w.wantLogs(c.current, "0-65")
				if usage := b.volume.Deleted.HistoryUsage(); usage.Segments == 0 {
					t.Error("the history has no segment")
				}
				w.after(3 * period)
				w.wantInBucket(c.later)
			})
		})
	}
}

// The seed decides the order of the unlinks, the pauses between them, and the daemon's restarts.
func TestRemoveEverything(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, seed%2 == 0, func(t *testing.T, w *world) {
				random := rand.New(rand.NewPCG(seed, 0))
				b := w.everyState("a", 1)
				paths := slices.Concat(b.files("."), b.files(partition))
				random.Shuffle(len(paths), func(i, j int) { paths[i], paths[j] = paths[j], paths[i] })
				for _, path := range paths {
					b.rm(path)
					switch pause := random.IntN(6); {
					case seed < 2 || pause > 1:
					case pause == 0:
						w.after(settle)
					default:
						b.remount()
					}
				}
				b.rmDir(partition)

				w.after(period + 2*settle)
				w.wantLogs("0-65", "0-65")
				topics, _, err := w.catalog().Topics(t.Context())
				w.must(err)
				if len(topics) != 1 || topics[0].Cluster != cluster || !topics[0].Deleted.IsZero() || topics[0].KeptUntil.IsZero() {
					t.Fatalf("the topics are %+v; want one that exists, and is kept for a time", topics)
				}

				w.store.SetHook(nil)
				next := b.replacement()
				next.tails = true
				next.mount()
				w.after(2 * period) // the final manifest ends, and must not take the restored uploads along
				w.wantLogs("0-65", "0-65")

				next.retention(0) // nothing of the removed replica keeps the segment
				w.after(period + 2*settle)
				w.wantInBucket("10-65")
			})
		})
	}
}

func TestRemoveOneReplica(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a, b := w.keeping("a", 1, longKeep), w.keeping("b", 2, longKeep)
		a.rmSegments(0, 10)
		w.after(settle)
		w.wantLogs("0-40", "0-40") // a's remains must not raise the log start offset of b
		a.rmDir(partition)

		a.kill()
		a.fill(oldID, 0, 40, "0 0")
		a.mount()
		w.after(bucket.HeartbeatTimeout + 2*period)
		w.wantLogs("0-40", "0-40")
		if usage := a.volume.Deleted.RemovedUsage(); usage.Segments > 0 {
			t.Errorf("the rebuilt broker still keeps %d segments of its former directory", usage.Segments)
		}

		// b's removal is long before a's, so b has released its uploads.
		b.rmDir(partition)
		a.epochs("0 0", "1 40")
		a.remount()
		w.after(bucket.HeartbeatTimeout + period + settle)
		a.rmDir(partition)
		w.after(settle)
		a.kill()
		next := b.replacement()
		next.mount()
		restored, _ := next.volume.Table.PartitionOf(partition)
		if got := len(restored.Segments()); got != 5 {
			t.Errorf("b is restored with %d segments, want 5", got)
		}
	})
}
