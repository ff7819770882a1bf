package settings

import (
	"log/slog"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/linux/cgroup"
	"github.com/tierfs/tierfs/internal/objstore/readahead"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

func TestFetchMemory(t *testing.T) {
	const mib, auto = 1 << 20, config.BytesAuto
	for name, c := range map[string]struct {
		setting              config.AutoBytes
		machine, limit, want int64 // in MiB
	}{
		"a large machine":             {auto, 65536, 0, 512},
		"a small machine":             {auto, 2048, 0, 128},
		"the chart's limit":           {auto, 65536, 1024, 256},
		"a low limit":                 {auto, 65536, 128, 8},
		"a setting":                   {2048 * mib, 65536, 0, 2048},
		"a setting above the limit":   {2048 * mib, 65536, 1024, 512},
		"a setting above the machine": {8192 * mib, 2048, 65536, 1024},
	} {
		if got := fetchMemory(c.setting, c.machine*mib, c.limit*mib); got != c.want*mib {
			t.Errorf("%s: %d MiB, want %d", name, got/mib, c.want)
		}
	}
}

// The chunk cache gets the part of fetch.memory that a rehydration leaves.
func TestDownloadsShareTheMemory(t *testing.T) {
	c := config.Default()
	c.Fetch.Memory = 32 << 20
	limits, err := cgroup.NewWatcher()
	if err != nil {
		t.Fatal(err)
	}
	var others readahead.Budget
	others.SetSize(SequentialMemory(c, 0))
	o := Cache(c)
	o.Store = sim.New(sim.Options{})
	LimitCacheMemory(&o, &others, c, limits, slog.New(slog.DiscardHandler))
	alone := o.BufferLimiter.BufferLimit(0)
	others.TryAcquire(4 << 20)
	if beside := o.BufferLimiter.BufferLimit(0); alone != 32<<20 || beside != 28<<20 {
		t.Errorf("the cache gets %d MiB alone, and %d MiB beside 4 MiB of other downloads", alone>>20, beside>>20)
	}
}
