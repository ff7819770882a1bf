//go:build nightly

package recovery

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestStoreWithoutBackupEndsEarly has records in the active segment, which no object has.
func TestStoreWithoutBackupEndsEarly(t *testing.T) {
	t.Parallel()
	o := fixture.BackupOptions(fixture.FSStore(t), "own")
	o = rig.Options{Store: o.Store, Broker: o.Broker, ClusterID: o.ClusterID, Settings: fixture.PromptManifests}
	s := fixture.StartSite(t, o, "own")
	orders := s.Create("orders", 1, 0)
	since := timeFlag(time.Now().Add(-time.Second))
	s.Write("orders", orders, false, 60)
	written := time.Now()
	s.Eventually("the timestamps have advanced", func() (bool, error) { return time.Since(written) > time.Millisecond, nil })
	early := timeFlag(written)
	s.Write("orders", orders, false, 1740)
	late := timeFlag(time.Now())
	s.Evict()

	if code, n := catLines(s, "--since", since, "--until", early, "orders"); code != 0 || n != 60 {
		t.Errorf("for a stored range, cat exits with %d, and has %d of 60 records", code, n)
	}
	if code, n := catLines(s, "--since", since, "--until", late, "orders"); code != 1 || n == 1800 {
		t.Errorf("for a range that ends in the active segment, cat exits with %d, and has %d of 1,800 records", code, n)
	}

	volume := s.Status().Volume
	s.Must(s.Broker.Stop())
	s.Must(s.Daemon.Stop())
	s.Wipe()
	r, err := s.Daemon.Run(s.Ctx, "restore", "--config", s.Daemon.Config(), "--volume", volume, s.BackingDir)
	if r.Code != 1 || !strings.Contains(r.Stderr, "orders-0: offsets") {
		t.Errorf("restore exits with %d: %v\n%s%s", r.Code, err, r.Stdout, r.Stderr)
	}
}

// TestKafkaRunsWithoutTheMount produces records after an unmount has handed the directory back.
func TestKafkaRunsWithoutTheMount(t *testing.T) {
	t.Parallel()
	o := fixture.BackupOptions(fixture.FSStore(t), "own")
	o.Settings += onlyEvictAllEvicts
	s := fixture.StartSite(t, o, "own")
	orders := s.Create("orders", 1, 0)
	s.Write("orders", orders, false, 60)
	s.BackedUp("orders", orders)
	s.AwaitNewPoint()
	mounted := timeFlag(time.Now())

	s.Must(s.Broker.Stop())
	s.Must(s.Daemon.Stop())
	s.Must(s.Broker.Start(s.Ctx))
	s.Write("orders", orders, false, 60)

	if code, n := catLines(s, "--until", mounted, "orders"); code != 0 || n != 60 {
		t.Errorf("for a time before the unmount, cat exits with %d, and has %d of 60 records", code, n)
	}
	if code, n := catLines(s, "--until", timeFlag(time.Now()), "orders"); code != 1 {
		t.Fatalf("for a later time, cat exits with %d, and has %d of 120 records", code, n)
	}
	s.EventuallyAfter(announcedLoss, "the drill fails", func() (bool, error) {
		r, err := s.Daemon.Run(s.Ctx, "check", "--from", o.Store.URL())
		return r.Code == 1 && strings.Contains(r.Stdout+r.Stderr, "not known to have later records"), err
	})
}
