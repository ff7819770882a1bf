//go:build system

package upload

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/status"
)

// replicaLog describes one replica of a log that has one record per batch.
type replicaLog struct {
	first    int           // records in the first segment; all others have perSegment
	segments int           // sealed ones
	shift    time.Duration // of all timestamps
	late     bool          // the volume is mounted half an hour after the others
}

func (w *world) fillReplica(dir string, r replicaLog) {
	w.t.Helper()
	w.do(os.Mkdir(filepath.Join(w.path, dir), 0o755))
	var next uint64
	for i, records := 0, r.first; i < r.segments; i, records = i+1, perSegment {
		start, log := next, []byte(nil)
		for ; next < start+uint64(records); next++ {
			log = append(log, segmenttest.KafkaBatch(next, segmenttest.Time(next).Add(r.shift), [][]byte{bytes.Repeat([]byte("x"), 100)})...)
		}
		w.write(logName(dir, start), log)
		w.do(os.Chtimes(filepath.Join(w.path, logName(dir, start)), time.Now(), time.Now().Add(2*time.Minute)))
	}
	w.write(logName(dir, next), nil)
}

// replicasOf runs one volume for each replica of the given partitions. The caller closes them.
func replicasOf(w *world, logs []replicaLog, partitions ...string) []*world {
	w.enableHousekeeping()
	w.opt.Housekeeping.Interval = 30 * time.Second
	all := peers(w, len(logs), func(*world) {})
	for _, late := range []bool{false, true} {
		for i, p := range all {
			if logs[i].late != late {
				continue
			}
			for _, dir := range partitions {
				p.fillReplica(dir, logs[i])
			}
			p.open()
		}
		w.after(30 * time.Minute)
	}
	return all
}

// Every volume measures the same ratio, and all name the same replica as the one that differs.
func TestSharingRatio(t *testing.T) {
	same, shifted := replicaLog{first: 10, segments: 20}, replicaLog{first: 5, segments: 20}
	for name, c := range map[string]struct {
		logs  []replicaLog
		ratio float64
		cause status.Cause
	}{
		"alone":                {[]replicaLog{same}, 1, ""},
		"aligned":              {[]replicaLog{same, same, same}, 1, ""},
		"one lags":             {[]replicaLog{same, same, {first: 10, segments: 7}}, 1, ""},
		"one differs":          {[]replicaLog{same, same, shifted}, 2, status.CauseReplica},
		"one was copied later": {[]replicaLog{same, same, {first: 5, segments: 20, late: true}}, 2, status.CauseReplica},
		"all differ":           {[]replicaLog{same, {first: 7, segments: 20}, {first: 4, segments: 20}}, 3, status.CauseJitter},
		"two replicas differ":  {[]replicaLog{same, shifted}, 2, status.CauseUnknown},
		"a recreated topic":    {[]replicaLog{same, {first: 5, segments: 20, shift: time.Minute, late: true}}, 1, ""},
		"too few segments":     {[]replicaLog{{first: 10, segments: 2}, {first: 9, segments: 2}}, 2, ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				all := replicasOf(w, c.logs, "a-0")
				want := status.Diverged{Partition: "a-0", Cause: string(c.cause)}
				if c.cause == status.CauseReplica {
					want.Volume = all[2].v.Owner.Identity().Name
				}
				for i, p := range all {
					defer p.close()
					got := p.b.Status().Shared
					if math.Abs(got.Ratio-c.ratio) > 0.25*(c.ratio-1) {
						t.Errorf("volume %d measures %.2f, want %v", i, got.Ratio, c.ratio)
					}
					want.Ratio = got.Ratio
					if (c.cause == "" && got.Diverged != nil) || (c.cause != "" && (len(got.Diverged) != 1 || got.Diverged[0] != want)) {
						t.Errorf("volume %d reports %+v, want %+v", i, got.Diverged, want)
					}
				}
			})
		})
	}
}

// The gaps that staggered uploads leave in each volume's markers do not count as divergence.
func TestSharingRatioWhileStaggered(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		w.opt.Housekeeping.Interval = 20 * time.Second
		all := finishTogether(w, 1, 40)
		for _, p := range all {
			defer p.close()
			p.b.Gate.Resume()
		}
		for range 15 {
			w.after(20 * time.Second)
			for i, p := range all {
				if got := p.b.Status().Shared; got.Ratio != 1 || got.Diverged != nil {
					t.Fatalf("volume %d with the segments %s reports %+v", i, p.states("a-0"), got)
				}
			}
		}
	})
}

// A pass makes a limited number of requests, and yet every partition is reached. The results
// survive an outage, and a warning ends when the differing replica's objects are released.
func TestSharingRatioRotates(t *testing.T) {
	bubble(t, func(w *world) {
		var partitions []string
		for i := range 20 {
			partitions = append(partitions, fmt.Sprint("a-", i))
		}
		all := replicasOf(w, []replicaLog{{first: 10, segments: 4}, {first: 7, segments: 4}}, partitions...)
		defer all[1].close()
		diverged := func(want int) {
			t.Helper()
			if got := w.b.Status().Shared.Diverged; len(got) != want {
				t.Fatalf("%d partitions have diverged, want %d: %+v", len(got), want, got)
			}
		}
		diverged(20)

		var lists atomic.Int64
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "list" && strings.Contains(key, "/_shared/c/a-") {
				lists.Add(1)
			}
			return nil
		})
		w.after(30 * time.Second)
		if n := lists.Load(); n != 2*16 {
			t.Errorf("one pass of two volumes made %d listings", n)
		}
		w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
		w.after(time.Minute)
		diverged(20)
		w.store.SetHook(nil)

		for _, s := range all[1].partition("a-3").Segments() {
			all[1].deleteSegment("a-3", s.Start)
		}
		w.after(w.tier.DeleteGrace + 5*time.Minute)
		diverged(19)
	})
}

// The status lists each stray directory with the bytes that only the store has.
func TestStatusListsStrays(t *testing.T) {
	const stray = "a-0.0123456789abcdef0123456789abcdef-stray"
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.fill("a-1", 1)
		w.checkpoint(map[string]uint64{"a-0": 2 * perSegment, "a-1": 1000})
		w.commit(map[string]uint64{"a-0": 1000, "a-1": 1000})
		w.open()
		w.after(time.Minute)
		_, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		w.do(err)
		w.want("a-0", "rrul")
		if s := w.b.Status(); len(s.Strays) != 0 {
			t.Errorf("the strays are %v", s.Strays)
		}
		w.do(w.v.Namespace.Rename(w.dir("."), "a-0", w.dir("."), stray, 0))
		for _, when := range []string{"after the rename", "after a remount"} {
			if s := w.b.Status(); len(s.Strays) != 1 || s.Strays[0] != (status.Stray{Path: stray, RemoteBytes: 2 * segmentSize}) {
				t.Errorf("%s the strays are %v", when, s.Strays)
			}
			w.close()
			w.open()
			w.after(time.Minute)
		}
	})
}

// The status lists a volume whose heartbeats have stopped, with the bytes that no running volume
// needs. The store is listed for that once a day, and never while all volumes are running.
func TestStatusListsSilentVolumes(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		all := peers(w, 2, func(w *world) { w.fill("both-0", 3) })
		other := all[1]
		other.fill("only-0", 2)
		var counts atomic.Int64
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "get" && strings.HasSuffix(key, ".ref") { // there are no manifests to name the references
				counts.Add(1)
			}
			return nil
		})
		w.open()
		other.open()
		defer other.close()
		name := other.v.Owner.Identity().Name
		w.after(3 * time.Hour)
		if got := w.b.Status().SilentVolumes; len(got) != 0 || counts.Load() != 0 {
			t.Fatalf("while all volumes are running, %d references were read and the status lists %+v", counts.Load(), got)
		}

		other.close()
		stopped := time.Now()
		w.after(90 * time.Minute)
		got, first := w.b.Status().SilentVolumes, counts.Load()
		if len(got) != 1 || got[0].Name != name || got[0].PinnedBytes != 2*segmentSize || got[0].Since.Sub(stopped).Abs() > ownership.HeartbeatInterval {
			t.Fatalf("the status lists %+v, want %s with %d bytes", got, name, 2*segmentSize)
		}
		w.after(20 * time.Hour)
		if got := w.b.Status().SilentVolumes; len(got) != 1 || got[0].PinnedBytes != 2*segmentSize || first == 0 || counts.Load() != first {
			t.Errorf("%d references were read, then %d; the status lists %+v", first, counts.Load()-first, got)
		}

		// Retention on the running broker leaves a segment to the silent one.
		w.deleteSegment("both-0", 0)
		w.after(5 * time.Hour)
		if got := w.b.Status().SilentVolumes; len(got) != 1 || got[0].PinnedBytes != 3*segmentSize {
			t.Errorf("a day later the status lists %+v", got)
		}
		other.open()
		w.after(65 * time.Minute)
		if got := w.b.Status().SilentVolumes; len(got) != 0 {
			t.Errorf("after the volume has returned the status lists %+v", got)
		}
	})
}
