package settings

import (
	"testing"

	"github.com/tierfs/tierfs/config"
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
