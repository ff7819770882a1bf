//go:build nightly || raced

package tiering

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestKilled checks that acknowledged records and evicted segments survive a SIGKILL under load,
// first of the broker and then of tierfs. Without tierfs, the broker halts as it does on a failed
// disk, and may fail in-flight requests with a non-retriable error. Both are then restarted.
func TestKilled(t *testing.T) {
	t.Parallel()
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{Binary: fixture.RaceBinary})
	f.MustUp()
	run := f.StartLoad()
	evicted, sizes := f.Remote(), f.Segments()
	f.Must(f.Broker.Kill())
	f.Must(f.Broker.Start(f.Ctx))
	f.Must(run.More(f.Ctx, 600))
	if r, err := run.Stop(f.Ctx); err != nil || r.Int("failed") != 0 {
		t.Errorf("a killed broker has refused records: %v, %v", r, err)
	}
	fixture.Unchanged(f.T, evicted, fixture.Restrict(f.Remote(), evicted))

	run = f.ProduceDurable()
	f.Must(run.More(f.Ctx, 200))
	f.Must(f.Daemon.Kill())
	f.AwaitHalt()
	f.Must(f.Daemon.Start(f.Ctx))
	f.Must(f.Broker.Start(f.Ctx))
	f.Must(run.More(f.Ctx, 600))
	f.FinishLoad(run, evicted, sizes, fixture.InFlight)
}
