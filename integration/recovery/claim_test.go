//go:build nightly

package recovery

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/bucket"
)

// TestPartitionBehindASymlink moves a partition to another disk. Kafka follows the symlink, and tierfs
// does not. The status and the drill must name the partition, but not one whose topic was deleted.
func TestPartitionBehindASymlink(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	s := fixture.StartSite(t, fixture.BackupOptions(store, "own"), "own")
	moved, deleted := s.Create("moved", 1, 0), s.Create("deleted", 1, 0)
	s.Write("moved", moved, false, 300)
	s.BackedUp("moved", moved)
	s.Write("deleted", deleted, false, 60)
	s.DeleteTopic("deleted")

	s.Must(s.Broker.Stop())
	other := filepath.Join(t.TempDir(), "moved-0")
	fixture.RunIn(t, s.View(), "mv moved-0 "+other+" && ln -s "+other+" moved-0")
	s.Must(s.Broker.Start(s.Ctx))
	s.Write("moved", moved, false, 120)

	s.AwaitProblem("backup-behind", "correct the error")
	if p := s.Problems()["backup-behind"]; !strings.Contains(p.Problem, "moved-0") || !strings.Contains(p.Detail, "no such directory") {
		t.Errorf("the problem is %+v", p)
	}
	if age, interval := s.Metric("tierfs_backup_age_seconds"), s.Metric("tierfs_backup_interval_seconds"); age <= 4*interval+60 {
		t.Errorf("TierfsBackupBehind does not fire at the age %.0f s", age)
	}

	s.Eventually("the drill names the partition", func() (bool, error) {
		r, err := s.Daemon.Run(s.Ctx, "check", "--from", store.URL())
		return r.Code == 1 && strings.Contains(r.Stdout, "moved-0: the store ends at offset 300, but Kafka had committed up to 420"), err
	})

	s.Must(s.Broker.Stop())
	fixture.RunIn(t, s.View(), "rm moved-0 && mv "+other+" moved-0")
	s.Must(s.Broker.Start(s.Ctx))
	s.BackedUp("moved", moved)
	s.Eventually("the backup has caught up", func() (bool, error) { return s.Metric("tierfs_backup_age_seconds") == 0, nil })
	t.Log(s.Tierfs("check", "--from", store.URL()))
}

// TestBrokerThatRunsAsRoot has a real broker write private files into another user's directory.
func TestBrokerThatRunsAsRoot(t *testing.T) {
	t.Parallel()
	s := fixture.StartSite(t, fixture.BackupOptions(fixture.FSStore(t), "own"), "own")
	l := s.Create("orders", 1, 0)
	s.Write("orders", l, false, 60)

	// The default ACL has the effect of the umask 027.
	s.Must(s.Broker.Stop())
	fixture.RunIn(t, s.View(), "chown -R 1234:1234 . && setfacl -R -d -m u::rwx,g::rx,o::- .")
	s.Must(s.Broker.Start(s.Ctx))
	s.Write("orders", l, false, 3000)
	s.BackedUp("orders", l)
	s.Evict()

	info, err := os.Stat(filepath.Join(s.View(), bucket.WatermarkFile))
	s.Must(err)
	if problems := s.Problems(); len(problems) > 0 || len(s.Evicted("orders")) == 0 || info.Mode() != 0o640 {
		t.Errorf("the checkpoint has the mode %v, %d segments are evicted, and the problems are %+v", info.Mode(), len(s.Evicted("orders")), problems)
	}
}
