//go:build nightly || raced

package takeover

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// TestTakeover kills tierfs with SIGKILL at random moments and upgrades it to other binaries, while
// a broker serves writes and hot and cold reads, and another process performs all other file
// operations. The only visible effect is a pause.
func TestTakeover(t *testing.T) {
	t.Parallel()
	store := fixture.WithWriteMode(fixture.FSStore(t), "writeback")
	f := fixture.NewNode(t, store, rig.Options{Binary: fixture.RaceBinary, Settings: "[retention]\ndelete_grace = \"1 s\"\n"})
	f.MustUp()
	run := f.StartLoad()
	evicted, sizes := f.Remote(), f.Segments()
	pid := f.Broker.PID()
	prober := fixture.StartProbe(t, filepath.Join(f.View(), "probe"))

	binaries := []string{copyOf(t, fixture.RaceBinary), copyOf(t, fixture.RaceBinary)}
	random := seedtest.Rand(t)
	kills, upgrades := takeovers()
	var cold *kafkaserver.Call
	for n := uint64(1); n <= uint64(kills+upgrades); n++ {
		time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond) // a random moment
		if n%uint64((kills+upgrades)/upgrades) == 0 {
			binary := binaries[int(n)%2]
			tierfsOf(f, binary, "upgrade", f.View())
			if s := f.Status(); s.Binary != binary {
				t.Fatalf("after the upgrade serves %s", s.Binary)
			}
		} else {
			_, err := f.Daemon.KillRole(daemon.Serves)
			f.Must(err)
			f.Must(f.Daemon.TakenOver(f.Ctx, n))
		}
		if cold == nil || cold.Ended() {
			if cold != nil {
				_, err := cold.Wait(f.Ctx)
				f.Must(err)
			}
			f.Must(f.DropPages())
			cold = f.Go("consume", "topic=durable")
		}
	}
	_, err := cold.Wait(f.Ctx)
	f.Must(err)
	seen, err := prober.Stop(f.Ctx)
	f.Must(err)
	t.Logf("probe: %d rounds, longest calls %v", seen.Rounds, seen.Longest)
	if s := f.Status(); s.Takeovers != uint64(kills+upgrades) || s.Supervisor.PID != f.Daemon.Process().PID() {
		t.Errorf("status says %+v", s)
	}
	if !f.Broker.Process().Running() || f.Broker.PID() != pid {
		t.Error("the broker has noticed")
	}
	f.FinishLoad(run, evicted, sizes, 0)
	for line := range strings.Lines(f.Broker.Log().Text()) {
		if strings.Contains(line, "event queue overloaded") { // Kafka's controller was short of CPU time
			continue
		}
		if strings.Contains(line, " ERROR ") || strings.Contains(line, "IOException") {
			t.Errorf("the broker said: %s", line)
		}
	}
	if open := f.Unlinked(); len(open) > 0 {
		t.Errorf("still open, but unlinked: %v", open)
	}
}

// tierfsOf runs a command of another binary than the mount's first one.
func tierfsOf(f *fixture.Node, binary string, args ...string) string {
	f.T.Helper()
	out, err := f.Daemon.DoWith(f.Ctx, binary, args...)
	f.Must(err)
	return out
}
