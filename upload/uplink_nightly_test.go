//go:build nightly

package upload

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/upload/flow"
)

// A backlog takes hardly longer than with all uploads in parallel, and behind a bottleneck the first
// segment is stored much earlier.
func TestUplinkKeepsTheRate(t *testing.T) {
	const MiB = 1 << 20
	for name, c := range map[string]struct {
		total, perRequest, size int64
		segments                int
		sharing                 float64 // the first segment gets at least 1/sharing of the total
	}{
		"30 MiB/s per request":     {flow.Unlimited, 30 * MiB, 1024 * MiB, 16, 0},
		"80 MiB/s per request":     {flow.Unlimited, 80 * MiB, 1024 * MiB, 32, 0},
		"small segments":           {flow.Unlimited, 30 * MiB, 2 * MiB, 4000, 0},
		"3 MiB/s per request":      {flow.Unlimited, 3 * MiB, 100 * MiB, 96, 0},
		"a thin link":              {2 * MiB, 0, 256 * MiB, 16, 1.2},
		"a link for four requests": {12 * MiB, 3 * MiB, 256 * MiB, 32, 4.8},
		"a link of 40 MiB/s":       {40 * MiB, 30 * MiB, 512 * MiB, 16, 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				parallel := sendAll(t, nil, &network{total: c.total, perRequest: c.perRequest}, blank{}, c.segments, c.size)

				began := time.Now()
				n := &network{total: c.total, perRequest: c.perRequest}
				took := sendAll(t, runUplink(t), n, blank{}, c.segments, c.size)
				first := n.finished[0].Sub(began)
				t.Logf("%v instead of %v, the first after %v", took, parallel, first)

				if took > parallel*105/100 {
					t.Error("the backlog took too long")
				}
				if c.sharing > 0 && first.Seconds() > c.sharing*timeFor(c.size, c.total).Seconds() {
					t.Error("the first segment took too long")
				}
				if n.maxIdle > keepAliveInterval {
					t.Errorf("a request was idle for %v", n.maxIdle)
				}
			})
		})
	}
}
