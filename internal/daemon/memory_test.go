package daemon

import (
	"testing"

	"github.com/tierfs/tierfs/metrics/status"
)

func TestMemoryNeeds(t *testing.T) {
	for _, c := range []struct {
		atStart, now, fixedDirty int64 // MiB
		want                     string
	}{
		{0, 0, 128, ""}, {160, 160, 0, ""}, {160, 0, 0, ""}, {0, 512, 0, ""}, {4096, 1024, 128, ""},
		{0, 500, 0, status.NeedsTakeover}, {300, 200, 0, status.NeedsTakeover},
		{0, 1000, 128, status.NeedsRemount}, {0, 95, 128, status.NeedsMemory},
	} {
		if got := memoryNeeds(c.atStart<<20, c.now<<20, c.fixedDirty<<20); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
