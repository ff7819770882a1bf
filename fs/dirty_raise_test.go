package fs

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// TestRaisedLimit runs the rule against a model of the kernel, with random targets, loads, stalled
// disks, failed allocations and rejected limits. The reserve must cover the dirty pages and the
// kernel's limit at all times, and return to its base in the end.
func TestRaisedLimit(t *testing.T) {
	random := seedtest.Rand(t)
	for range 300 {
		base := (4 + random.Int64N(125)) << 20
		r := raisedLimit{base: base, limit: base, dirty: base}
		var dirty, target, ingest, speed, others int64
		kernelLimit, reserved, applied, diskIsFull := base, base, true, false

		cover := func(bytes int64) int64 {
			if bytes < reserved || !diskIsFull {
				reserved = bytes
			}
			return reserved
		}
		second := func() {
			dirty += min(ingest, max(kernelLimit-dirty, 0))
			written := min(speed, dirty)
			dirty -= written
			dirty += min(ingest, max(kernelLimit-dirty, 0))

			before := r.limit
			if applied {
				r.drained(written, dirty+others)
			}
			r.approach(target, cover)
			if applied = random.IntN(20) > 0; applied {
				kernelLimit = r.limit
			}

			switch {
			case reserved < max(dirty, kernelLimit, r.limit):
				t.Fatalf("%d bytes are reserved for %d dirty bytes under a limit of %d: %+v", reserved, dirty, kernelLimit, r)
			case r.limit < max(base, before-before/fallDivisor), r.limit > max(base, before, target):
				t.Fatalf("the limit went from %d to %d, with a target of %d and a base of %d", before, r.limit, target, base)
			case r.limit < target && !diskIsFull:
				t.Fatalf("the limit is %d instead of %d", r.limit, target)
			}
		}
		oftenZero := func(most int64) int64 { return random.Int64N(2) * random.Int64N(most) }

		for range 20 {
			target, ingest, speed, others = oftenZero(1<<30), oftenZero(500<<20), oftenZero(500<<20), oftenZero(4<<30)
			diskIsFull = random.IntN(4) == 0
			for range random.IntN(60) {
				second()
			}
		}

		// Either the mount's own write-back or a clean machine shows that the pages are gone.
		target, speed, ingest, others = random.Int64N(base), 20<<20, 0, 0
		if random.IntN(2) == 0 {
			ingest, others = speed, 4<<30
		}
		for range 400 {
			second()
		}
		if r.limit != base || reserved != base {
			t.Fatalf("with few partitions, the limit is %d and %d bytes are reserved, want %d", r.limit, reserved, base)
		}
	}
}

func TestActivePartitionsExpire(t *testing.T) {
	dirs := make([]linux.Handle, 2)
	for i := range dirs {
		dir, err := os.Open(t.TempDir())
		check(t, err)
		dirs[i], err = linux.HandleAt(int(dir.Fd()), "")
		check(t, err)
		check(t, dir.Close())
	}

	synctest.Test(t, func(t *testing.T) {
		var a writeActivity
		a.markActive(dirs[0])
		a.markActive(dirs[1])
		for _, want := range []int64{2, 1, 1} {
			time.Sleep(activeTime * 2 / 3)
			a.markActive(dirs[1])
			if got := a.partitions(); got != want {
				t.Errorf("%d active partitions, want %d", got, want)
			}
		}
	})
}

func TestReadMachineDirty(t *testing.T) {
	file := filepath.Join(t.TempDir(), "vmstat")
	if _, ok := readMachineDirty(file); ok {
		t.Error("a missing file counts as a machine without dirty pages")
	}

	const text = "nr_dirtied 1000\nnr_dirty 1\nnr_writeback 2\nnr_writeback_temp 4\nnr_dirty_threshold 80\nnr_dirty_background_threshold 40\n"
	check(t, os.WriteFile(file, []byte(text), 0o600))
	page := int64(os.Getpagesize())
	if got, ok := readMachineDirty(file); !ok || got != (machineDirty{dirty: 7 * page, limit: 80 * page}) {
		t.Errorf("got %+v, %v", got, ok)
	}
}
