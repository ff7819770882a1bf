//go:build system

package deleted

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/upload/backup"
)

// Each removed segment stays for its own period, and outlasts restarts, sweeps and a repair.
func TestHistoryOfRemovedSegments(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a, b := w.keeping("a", 1), w.keeping("b", 2)
		first := time.Now()
		a.retention(0)
		b.retention(0)
		w.after(20 * time.Minute)
		second := time.Now()
		a.retention(10)
		b.retention(10)
		a.remount()
		b.kill()
		b.repair()
		b.mount()
		w.after(time.Until(first.Add(period - time.Second)))
		w.wantLogs("20-40", "0-40")
		if u, manifests := a.volume.Deleted.HistoryUsage(), w.keys("/history-"); u.Segments != 2 || len(manifests) != 2 {
			t.Errorf("the usage is %+v, and the manifests are %q", u, manifests)
		}
		w.after(settle + deleteDelay)
		w.wantInBucket("10-40")
		w.after(time.Until(second.Add(period - time.Second)))
		w.wantLogs("20-40", "10-40")
		w.after(settle)
		w.wantNoHistory("20-40", a, b)
		w.wantLogs("20-40", "20-40")
	})
}

// Each event happens 10 minutes after the removal. kept is how much longer the segment then stays.
func TestHistoryAfterAChange(t *testing.T) {
	const rest = period - 10*time.Minute
	for name, tc := range map[string]struct {
		event func(*broker)
		kept  time.Duration
	}{
		"a shorter period":      {func(b *broker) { b.reload(20 * time.Minute) }, 10 * time.Minute},
		"a period that is over": {func(b *broker) { b.reload(time.Minute) }, 0},
		"a period of 0":         {func(b *broker) { b.reload(0) }, 0},
		"a longer period":       {func(b *broker) { b.reload(period + 20*time.Minute) }, rest + 20*time.Minute},
		"a mount with 0":        {func(b *broker) { b.history.Store(0); b.remount() }, 0},
		"the backup is off":     {func(b *broker) { b.kill(); b.history, b.keep = nil, 0; b.mount() }, rest},
		"a damaged file": {func(b *broker) {
			b.kill()
			b.must(os.WriteFile(b.historyFiles()[0], []byte("damaged"), 0o600))
			b.history, b.keep = nil, 0
			b.mount()
		}, rest},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				a := w.keeping("a", 1)
				a.retention(0)
				w.after(10*time.Minute - deleteDelay)
				tc.event(a)
				if tc.kept > 0 {
					w.after(tc.kept - time.Second)
					w.wantLogs("10-40", "0-40")
				}
				w.after(gracePeriod + time.Second)
				w.wantNoHistory("10-40", a)
			})
		})
	}
}

// Truncated segments stay for the period, but only a recovery point on their lineage may read them.
func TestWhatIsNoHistory(t *testing.T) {
	for name, tc := range map[string]struct {
		history time.Duration
		removed []uint64
		kept    string // in the bucket, during the period
		want    string
	}{"a truncation": {period, []uint64{20, 30, 40}, "0-40", "0-20"}, "a period of 0": {0, []uint64{0}, "10-40", "10-40"}} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", restart ", restart), func(t *testing.T) {
				bubble(t, false, func(t *testing.T, w *world) {
					a := w.keeping("a", 1)
					a.reload(tc.history)
					a.renameSegments("", ".deleted", tc.removed...)
					if restart {
						a.remount()
					}
					a.unlinkSegments(tc.removed...)
					if from := tc.removed[0]; from > 0 { // the epoch of the new leader
						a.epochs("0 0", fmt.Sprint("2 ", from))
					}
					w.after(settle)
					w.wantInBucket(tc.kept)
					w.wantLogs(tc.want, tc.want)
					w.after(2 * tc.history)
					w.wantNoHistory(tc.want, a)
				})
			})
		}
	}
}

// A restored volume has neither the tombstones nor the history's files. The version of a compacted
// log also names segments that the volume still has.
func TestHistoryAfterARestore(t *testing.T) {
	for _, isCompacted := range []bool{false, true} {
		t.Run(fmt.Sprint("compacted ", isCompacted), func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				a := w.keeping("a", 1, func(b *broker) { b.compacted = isCompacted })
				removed := time.Now()
				a.retention(0)
				w.after(settle)
				a = a.replacement()
				a.repair()
				a.mount()
				w.after(20 * time.Minute)
				a.retention(10)
				w.after(time.Until(removed.Add(period - time.Second)))
				w.wantLogs("20-40", "0-40")
				w.after(30*time.Minute + settle)
				w.wantNoHistory("20-40", a)
				w.wantLogs("20-40", "20-40")
			})
		})
	}
}

// rotating has an active key that a test can change. It is nil at first.
type rotating struct {
	codec.StaticKeys
	active atomic.Pointer[codec.Key]
}

func (r *rotating) Active(context.Context) (*codec.Key, error) { return r.active.Load(), nil }

// The history manifest is written again with each new key. The segments stay unencrypted here, so the
// newest key suffices to read the history.
func TestHistoryFollowsTheKey(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		keys := &rotating{StaticKeys: slices.Concat(w.newKey(), w.newKey())}
		a := w.keeping("a", 1, func(b *broker) { b.mountKeys = keys })
		a.retention(0)
		for _, key := range keys.StaticKeys {
			keys.active.Store(key)
			w.after(2 * time.Minute)
			w.ring = codec.StaticKeys{key}
			w.wantLogs("10-40", "0-40")
			if plain := w.plain("/history-"); len(plain) > 0 {
				t.Errorf("%q are not encrypted", plain)
			}
		}
	})
}

// The topic is deleted after a call of DeleteRecords, before retention has removed the segments.
func TestHistoryOfADeletedTopic(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a := w.keeping("a", 1, func(b *broker) { b.keep = period + 20*time.Minute })
		a.retention(0)
		a.checkpoint(bucket.LogStartFile, 25)
		a.epochs("0 25")
		a.remove()
		a.remount()
		w.after(period - 2*deleteDelay)
		w.wantLogs("25-40", "0-40")
		w.after(2 * settle)
		w.wantNoHistory("20-40", a)
	})
}

func TestDecommissioningEndsTheHistory(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a := w.keeping("a", 1, func(b *broker) { b.keep = -1 })
		a.retention(0)
		a.remove()
		w.after(settle)
		w.wantInBucket("0-10")
		a.write(backing.StateDir+"/"+backing.TieringOffFile, "")
		a.stop()
		if done, err := a.volume.Decommission(t.Context()); !done || err != nil || len(w.store.Keys())+len(a.historyFiles()) > 0 {
			t.Fatalf("decommissioned is %v, with the error %v and the keys %q", done, err, w.store.Keys())
		}
	})
}

// gc of one volume leaves the history to the other, and names its offsets before it deletes the last.
func TestGCOfTheHistory(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		all := []*broker{w.keeping("a", 1), w.keeping("b", 2)}
		for _, b := range all {
			b.retention(0)
		}
		w.after(settle)
		for i, b := range all {
			w.wantLogs("10-40", "0-40")
			b.unmount()
			plan, err := gc.Prepare(t.Context(), gc.Options{Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix, Wait: time.Second}, gc.Target{Volume: b.name})
			w.must(err)
			w.must(plan.Refusal)
			if last := i == len(all)-1; last != slices.ContainsFunc(plan.Lost, func(r catalog.Range) bool { return r.From == 0 }) {
				t.Errorf("gc reports the loss of %v", plan.Lost)
			}
			_, err = plan.Run(t.Context())
			w.must(err)
		}
		if left := w.store.Keys(); len(left) > 0 {
			t.Errorf("the store still has %q", left)
		}
	})
}

// The cleaner has a pass every 10 minutes. The first batch of a segment is only in the segment's
// uncleaned upload, and the second also in the output of one pass.
func TestHistoryOfABusyCompactedLog(t *testing.T) {
	const passes = 6 // in a period
	eachMode(t, func(t *testing.T, w *world) {
		a := w.keeping("a", 1, compacted)
		a.clean(0, 10, 20, 30)
		for pass := uint64(1); pass <= 3*passes; pass++ {
			a.produce(a.end + perSegment)
			a.roll()
			w.after(settle)
			a.clean(0, a.active-perSegment)
			w.after(period/passes - settle - deleteDelay)
			outputs := 0
			for base := uint64(0); base < a.end; base += perSegment {
				uncleaned := w.copies(base)
				outputs += w.copies(base+perBatch) - uncleaned
				if uncleaned > 1 || (uncleaned == 1 && a.end-base > (passes+passes/2+3)*perSegment) {
					t.Fatalf("pass %d: the segment at offset %d has %d copies", pass, base, uncleaned)
				}
			}
			all := w.read(true)
			periodAgo := a.end - min(a.end, passes*perSegment)
			if all[0] > periodAgo || ranges(all) != fmt.Sprintf("%d-%d", all[0], a.end) || !slices.Equal(w.read(false), []uint64{a.end - perBatch}) {
				t.Fatalf("pass %d: the log is %q, and %q with its history", pass, ranges(w.read(false)), ranges(all))
			}
			if versions := w.keys("/history-"); len(versions) > 3 || outputs > len(versions)+1 {
				t.Fatalf("pass %d: the store has the output of %d passes, and the versions %q", pass, outputs, versions)
			}
		}
		w.after(period)
		w.wantNoHistory(ranges([]uint64{a.end - perBatch}), a)
	})
}

// The wrong cleanup.policy lets retention remove the cleaner's output, which is usable only with a
// manifest.
func TestRetentionEmptiesACompactedLog(t *testing.T) {
	for sincePass, want := range map[time.Duration]string{settle: "0-50", period + settle: "35-50"} {
		bubble(t, false, func(t *testing.T, w *world) {
			a := w.keeping("a", 1, compacted)
			a.clean(0, 10, 20, 30)
			a.produce(50)
			a.roll()
			w.after(sincePass)
			a.retention(0, 40)
			w.after(period - 2*deleteDelay)
			w.wantLogs("", want)
			w.after(settle)
			w.wantNoHistory("", a)
		})
	}
}

// The last segment has no upload, and half of it is in no store. The broker unlinks it before the next
// regular round.
func TestSegmentWithoutAnUploadIsRescued(t *testing.T) {
	for name, tc := range map[string]struct {
		remove  func(*broker, ...uint64)
		current string
	}{"retention": {(*broker).beginRetention, ""}, "cleaner": {(*broker).beginCleaning, "45-50"}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				a := w.keeping("a", 1, withTails, func(b *broker) { b.compacted = name == "cleaner" })
				a.produce(45)
				w.after(5 * time.Second) // the rounds begin a second after each minute
				w.refuseSegments()
				a.produce(50)
				a.roll()
				tc.remove(a, 0, 10, 20, 30, 40)
				w.after(20 * time.Second)
				a.unlinkSegments(0, 10, 20, 30, 40)
				w.store.SetHook(nil)
				w.after(settle)
				a.remount()
				w.after(period - 2*settle)
				w.wantLogs(tc.current, "0-50")
				if n := w.copies(40); n != 1 {
					t.Errorf("the first piece has %d copies", n)
				}
				w.after(period + backup.GracePeriod + 3*settle)
				w.wantNoHistory(tc.current, a)
			})
		})
	}
}
