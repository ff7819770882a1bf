//go:build system

package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// A volume whose mount is dead is restored completely into an empty directory, with its name and
// id. Only batch headers are read from the segments.
func TestRestore(t *testing.T) {
	b, dir := lost(t, 5, time.Hour), t.TempDir()
	root := open(t, dir)
	result, err := Run(t.Context(), options(root, b))
	if err != nil {
		t.Fatal(err)
	}
	if result.Partitions != 2 || result.Segments != 10 || result.Volume != catalogtest.Volume {
		t.Errorf("%+v", result)
	}
	v := whole(t, root, b, 5)
	if id := v.Owner.Identity(); id.ID != catalogtest.ID || id.Name != catalogtest.Volume {
		t.Errorf("the volume is %+v", id)
	}
	for name, want := range map[string]string{
		"a-0/partition.metadata": "version: 0\ntopic_id: " + topicID, "a-0/leader-epoch-checkpoint": "0\n1\n0 0\n",
		"recovery-point-offset-checkpoint": "0\n2\na 0 200\nb 3 200\n", "a-0/00000000000000000040.timeindex": "times", "a-0/00000000000000000200.log": "",
	} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want || err != nil {
			t.Errorf("%s: %q, %v, want %q", name, got, err, want)
		}
	}
	left, err := filepath.Glob(filepath.Join(dir, ".tierfs", "restore*"))
	if len(left) > 0 || err != nil {
		t.Errorf("left: %q, %v", left, err)
	}
	if _, err := os.Stat(filepath.Join(dir, ".kafka_cleanshutdown")); !os.IsNotExist(err) {
		t.Errorf("the broker would take the last stop for a clean one: %v", err)
	}
}

// Every mount refuses an interrupted restore and says why. The next run continues without seeding
// anything twice.
func TestRestoreInterrupted(t *testing.T) {
	const sealed = 4
	for _, op := range []string{"put", "head", "get", "list"} {
		for _, after := range []int{1, 5, 20} {
			t.Run(fmt.Sprint(op, after), func(t *testing.T) {
				b, dir := lost(t, sealed, time.Hour), t.TempDir()
				root := open(t, dir)
				var n atomic.Int64
				ctx, cancel := context.WithCancel(t.Context())
				b.SetHook(func(ctx context.Context, what, _ string) error {
					if what == op {
						if n.Add(1) >= int64(after) {
							cancel()
							return context.Canceled
						}
					}
					return ctx.Err()
				})
				_, err := Run(ctx, options(root, b))
				b.SetHook(nil)
				cancel()
				if err != nil {
					begun, _, checkErr := backing.Restoring(root)
					if checkErr != nil || begun != errors.Is(backing.CheckState(t.Context(), root), backing.ErrUnfinished) {
						t.Errorf("begun: %v, %v", begun, checkErr)
					}
					if begun {
						if v, err := volume.Open(t.Context(), volume.Options{Root: root}); err == nil {
							v.Close()
							t.Error("a version that knows no restores mounts it")
						}
					}
					if _, err := Run(t.Context(), options(root, b)); err != nil {
						t.Fatal(err)
					}
				}
				whole(t, root, b, sealed)
			})
		}
	}
}

// A volume whose mount is or may be running is claimed only at the operator's request. The old
// mount then learns that it is no longer the owner.
func TestRestoreOfRunningVolume(t *testing.T) {
	for _, tc := range []struct {
		name            string
		sign            time.Duration
		typed, takeOver bool
		want            string
	}{
		{"fresh sign", time.Minute, false, false, "in use"},
		{"fresh sign, name typed", time.Minute, true, false, "in use"},
		{"fresh sign, taken over", time.Minute, true, true, ""},
		{"no signs", -1, false, false, "wrote no heartbeats"},
		{"no signs, name typed", -1, true, false, ""},
		{"old sign", time.Hour, false, false, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := lost(t, 1, tc.sign)
			before, _ := b.Bytes(bucket.OwnerKey(catalogtest.Prefix, catalogtest.Volume))
			dir := t.TempDir()
			o := options(open(t, dir), b)
			o.Explicit, o.TakeOver = tc.typed, tc.takeOver
			_, err := Run(t.Context(), o)
			if (tc.want == "" && err != nil) || (tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want))) {
				t.Fatalf("got %v, want %q", err, tc.want)
			}
			after, _ := b.Bytes(bucket.OwnerKey(catalogtest.Prefix, catalogtest.Volume))
			if changed := string(before) != string(after); changed != (tc.want == "") {
				t.Errorf("the owner has changed: %v", changed)
			}
			if left, _ := os.ReadDir(dir); tc.want != "" && len(left) > 0 {
				t.Errorf("a refused restore leaves %v", left)
			}
		})
	}
}

// The age of a heartbeat is measured on the store's clock, even if the local clock is a day behind
// or ahead.
func TestHeartbeatAgeWithWrongClock(t *testing.T) {
	for _, skew := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		for heartbeatAge, running := range map[time.Duration]bool{time.Minute: true, time.Hour: false} {
			b := lost(t, 1, heartbeatAge)
			o := options(open(t, t.TempDir()), b)
			o.Store = o.Store.WithStore(sim.WithFaults(o.Store, sim.Faults{Skew: skew}))
			if _, err := Run(t.Context(), o); (running && (err == nil || !strings.Contains(err.Error(), "in use"))) || (!running && err != nil) {
				t.Errorf("the store's clock is %v ahead, the sign %v old: %v", skew, heartbeatAge, err)
			}
		}
	}
}

// If a volume is restored into two directories in turn, only the last directory owns it.
func TestRestoreTwice(t *testing.T) {
	b := lost(t, 2, time.Hour)
	first, second := open(t, t.TempDir()), open(t, t.TempDir())
	if _, err := Run(t.Context(), options(first, b)); err != nil {
		t.Fatal(err)
	}
	v := mounted(t, first, b)
	if err := errors.Join(v.Owner.Check(t.Context()), v.Close()); err != nil {
		t.Fatal(err)
	}
	o := options(second, b)
	if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("the second one: %v", err)
	}
	o.Explicit, o.TakeOver = true, true
	if _, err := Run(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	if err := mounted(t, first, b).Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) {
		t.Errorf("the first one: %v", err)
	}
	whole(t, second, b, 2)
}

// A gap stops its partition and no other. The same command with --gaps then adds the partition.
func TestGapStopsOnePartition(t *testing.T) {
	for _, tc := range []struct {
		name, as string
		gaps     Gaps
		starts   []uint64
	}{
		{"cut", "", TruncateAtGaps, []uint64{0, 40}},
		{"keep", "", KeepGaps, []uint64{0, 80, 120}},
		{"clone", "clone", KeepGaps, []uint64{0, 80, 120}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b, dir := lost(t, 3, time.Hour), t.TempDir()
			remove(t, b.Store, "a-0/", "/00000000000000000040-")
			o := options(open(t, dir), b)
			o.As = tc.as
			result, err := Run(t.Context(), o)
			if !errors.Is(err, ErrIncomplete) || !strings.Contains(err.Error(), "a-0: offsets 40 to 79") || !slices.Equal(result.Stopped, []string{"a-0"}) {
				t.Fatalf("%+v, %v", result, err)
			}
			v := mounted(t, o.Root, b)
			if _, ok := v.Table.PartitionOf("a-0"); ok || !slices.Equal(starts(t, v, "b-3"), []uint64{0, 40, 80, 120}) || !unswept(t, dir) {
				t.Errorf("a-0 is there: %v; b-3 has %v; a-0's objects are safe: %v", ok, starts(t, v, "b-3"), unswept(t, dir))
			}
			if err := errors.Join(v.Owner.Check(t.Context()), v.Close()); err != nil {
				t.Fatal(err)
			}
			o.Gaps = tc.gaps
			if left := findings(mustRun(t, o), catalog.Cut); (tc.gaps == TruncateAtGaps) != (len(left) == 1 && left[0].From == 40 && left[0].To == 119) {
				t.Errorf("left out: %v", left)
			}
			v = mounted(t, o.Root, b)
			if got := starts(t, v, "a-0"); !slices.Equal(got, tc.starts) || len(starts(t, v, "b-3")) != 4 {
				t.Errorf("a-0 has %v, want %v; b-3 has %v", got, tc.starts, starts(t, v, "b-3"))
			}
			if stopped, err := ReadIncomplete(o.Root); len(stopped.Partitions) > 0 || errors.Join(err, v.Owner.Check(t.Context())) != nil {
				t.Errorf("still stopped: %v, %v; owner: %v", stopped, err, v.Owner.Err())
			}
		})
	}
}

// remove deletes the objects whose keys contain all parts.
func remove(t *testing.T, s *sim.Store, parts ...string) {
	t.Helper()
	keys := matching(s, parts...)
	if err := s.Delete(t.Context(), keys...); err != nil || len(keys) == 0 {
		t.Fatalf("remove %q: %d keys, %v", parts, len(keys), err)
	}
}

func matching(s *sim.Store, parts ...string) []string {
	return slices.DeleteFunc(s.Keys(), func(key string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(key, part) })
	})
}

// starts returns the base offsets of a partition's segments, the active one included.
func starts(t *testing.T, v *volume.Volume, name string) (out []uint64) {
	t.Helper()
	p, ok := v.Table.PartitionOf(name)
	if !ok {
		t.Fatalf("%s is not there", name)
	}
	for _, s := range p.Segments() {
		out = append(out, s.Start)
	}
	return out
}
