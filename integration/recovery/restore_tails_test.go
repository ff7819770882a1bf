//go:build nightly

package recovery

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestRestoreWithTails restores a lost disk whose partitions have one replica.
func TestRestoreWithTails(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	s := fixture.StartSite(t, fixture.BackupOptions(store, "single"), "single")
	payments, quiet := s.Create("payments", 2, 0), s.Create("quiet", 1, 0)
	s.Write("payments", payments, true, 3600)
	s.Write("quiet", quiet, false, 6)
	s.Evict()
	s.BackedUp("payments", payments)
	s.BackedUp("quiet", quiet)
	s.AwaitNewPoint() // shows that no transaction is partial
	volume := s.Status().Volume
	s.Must(s.Broker.Kill())
	s.Must(s.Daemon.Stop())
	s.Wipe()
	t.Log(s.Tierfs("restore", "--config", s.Daemon.Config(), "--volume", volume, "--take-ownership", s.BackingDir))
	s.MustUp()
	s.Matches("payments", payments)
	s.Write("quiet", quiet, false, 6)
	s.Matches("quiet", quiet)
}
