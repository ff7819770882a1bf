package daemon

import (
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux/cgroup"
)

// TestDirtyLimitByBroker checks that the cap on dirty bytes is lower only for a broker that waits for
// write-back at the end of each segment.
func TestDirtyLimitByBroker(t *testing.T) {
	for kind, less := range map[layout.Kind]bool{layout.Iggy: true, layout.Kafka: false, layout.Generic: false} {
		broker, err := layout.Find(kind, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := brokerDirtyLimit(broker); (got < maxDirtyCap) != less {
			t.Errorf("%s: %d bytes", kind, got)
		}
	}
	if got := brokerDirtyLimit(nil); got < maxDirtyCap {
		t.Errorf("an unknown broker: %d bytes", got)
	}
}

// TestMaxRaisedDirty checks that the cap rises only as far as the daemon's and the broker's memory allow.
func TestMaxRaisedDirty(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"memory.current": "1073741824", "memory.stat": "active_file 0\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const unknown, unlimited, limited, unreadable = 0, 1, 2, 3 // threads
	limits := map[uint32]cgroup.MemoryLimit{
		unlimited:  {},
		limited:    {Bytes: 2 << 30, File: filepath.Join(dir, "memory.max")},
		unreadable: {Bytes: 2 << 30, File: filepath.Join(dir, "gone", "memory.max")},
	}
	var own int64
	most := maxRaisedDirty(func() int64 { return own }, func(thread uint32) (cgroup.MemoryLimit, error) {
		if thread == unknown {
			return cgroup.MemoryLimit{}, os.ErrNotExist
		}
		return limits[thread], nil
	})

	for i, c := range []struct {
		thread    uint32
		own, want int64
	}{
		{unknown, math.MaxInt64, 0},
		{unlimited, dirtyAtClose, dirtyAtClose},
		{limited, math.MaxInt64, 256 << 20},
		{unknown, math.MaxInt64, 256 << 20},
		{limited, 200 << 20, 200 << 20},
		{unreadable, math.MaxInt64, 0},
		{unlimited, math.MaxInt64, maxRaisedCap},
	} {
		own = c.own
		if got := most(c.thread); got != c.want {
			t.Errorf("step %d: %d bytes, want %d", i, got, c.want)
		}
	}
}
