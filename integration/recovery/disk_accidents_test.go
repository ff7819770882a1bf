//go:build nightly

package recovery

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/metrics/status"
)

// TestPartitionMovedToAnotherDisk moves a partition with evicted segments to the broker's other log directory
// while both are unmounted. The first volume then releases all that it has of the partition.
func TestPartitionMovedToAnotherDisk(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "own")
	s := fixture.StartSite(t, o, "own")
	orders := s.Create("orders", 1, 0)
	s.Write("orders", orders, false, 3600)
	s.BackedUp("orders", orders)
	archiveTopics(s.Node, "orders")
	references := ordersReferences(s)
	if len(references) == 0 {
		t.Fatal("no segment is shared")
	}

	dir := t.TempDir()
	second, err := daemon.New(daemon.Options{
		Binary: fixture.Binary, Dir: t.TempDir(), BackingDir: dir, Env: o.Store.Env, Settings: store.Settings + o.Settings,
	})
	s.Must(err)
	defer func() {
		s.Must(s.Broker.Stop())
		s.Must(second.Close())
	}()

	s.Must(s.Broker.Stop())
	s.Must(second.Start(s.Ctx))
	properties := maps.Clone(o.Broker)
	properties["log.dirs"] = s.View() + "," + dir
	s.Must(s.Broker.Configure(properties))
	s.Must(s.Client.Format(s.Ctx, s.Broker))
	s.Must(s.Broker.Start(s.Ctx))

	// Kafka creates the topic in the empty directory. An unmount hands back one without evicted segments.
	s.Write("other", s.Create("other", 1, 0), false, 1200)
	s.Must(rig.Checkpointed(s.Ctx, dir))
	_, err = second.Do(s.Ctx, "evict", "--all", dir)
	s.Must(err)

	s.Must(s.Broker.Stop())
	s.Must(second.Stop())
	s.Must(s.Daemon.Stop())

	fixture.RunIn(t, s.View(), fmt.Sprintf("mv orders-0 %q", dir))
	repairs, err := second.Do(s.Ctx, "check", "--repair", "--config", second.Config(), dir)
	s.Must(err)
	t.Log(repairs)

	s.ReplaceSetting("[backup]\n", "[backup]\nkeep_deleted = \"1 s\"\nhistory = \"0 s\"\n")
	s.Must(second.Start(s.Ctx))
	s.Must(s.Daemon.Start(s.Ctx))
	s.Must(s.Broker.Start(s.Ctx))
	s.Eventually("the first volume has released its references", func() (bool, error) {
		return len(fixture.Restrict(ordersReferences(s), references)) == 0, nil
	})

	// The first volume would delete an object without a reference only after a further wait.
	if left := ordersReferences(s); len(left) < len(references) {
		t.Errorf("%d objects have %d references", len(references), len(left))
	}
	s.Matches("orders", orders)
}

func ordersReferences(s *fixture.Site) map[string]int64 {
	references, err := s.Store.Objects("/orders-0/", ".ref")
	s.Must(err)
	return references
}

// TestRemovedActiveSegment removes the active segment, to which the broker continues to append.
func TestRemovedActiveSegment(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]int{"the only segment": 300, "a later segment": 1200} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := fixture.StartSite(t, fixture.BackupOptions(fixture.FSStore(t), "own"), "own")
			orders := s.Create("orders", 1, 0)
			s.Write("orders", orders, false, before)
			s.BackedUp("orders", orders)

			bases := basesOf(s.Node, "orders")
			s.Must(os.Remove(filepath.Join(s.View(), segmentFile("orders", bases[len(bases)-1]))))
			s.ExpectedFindings = []string{"is an index file whose segment is missing"}

			// The second step rolls the segment.
			written := before
			for _, more := range []int{120, 1200} {
				s.Write("orders", orders, false, more)
				written += more
				s.BackedUp("orders", orders)
				if code, records := catLines(s, "orders"); code != 0 || records != written {
					t.Errorf("cat exits with %d after %d of %d records", code, records, written)
				}
			}
		})
	}
}

// TestBucketFullOfPacks follows the advice of the status after the tails have filled the store.
func TestBucketFullOfPacks(t *testing.T) {
	t.Parallel()
	root := filepath.Join(disktest.Mount(t, disktest.Ext4, 24<<20, ""), "bucket")
	if err := os.Mkdir(root, 0o755); err != nil {
		t.Fatal(err)
	}
	s := fixture.StartSite(t, fixture.BackupOptions(rig.FS(root), "own"), "own")
	orders := s.Create("orders", 1, 0, "config.segment.bytes=1073741824")
	quiet := s.Create("quiet", 1, 0)
	s.Write("quiet", quiet, false, 60)
	s.BackedUp("quiet", quiet)

	s.Write("orders", orders, false, 6000)
	s.BackedUp("orders", orders)
	s.Must(disktest.Fill(filepath.Join(root, "..", "other data")))
	s.Write("orders", orders, false, 600)
	s.Write("quiet", quiet, false, 60)
	s.Eventually("the backup has stopped", func() (bool, error) {
		return strings.Contains(backupError(s), "the store is full"), nil
	})

	s.ReplaceSetting("[backup]\n", "[backup]\nhistory = \"0 s\"\n")
	s.Tierfs("reload", s.View())
	s.MustDo("alter", "topic=orders", "config.retention.ms=1")

	s.BackedUp("quiet", quiet)
	s.Eventually("the backup has no error", func() (bool, error) { return backupError(s) == "", nil })
	if code, records := catLines(s, "quiet"); code != 0 || records != 120 {
		t.Errorf("cat exits with %d after %d of 120 records", code, records)
	}
}

func backupError(s *fixture.Site) string {
	var report status.Status
	s.Must(json.Unmarshal([]byte(s.Tierfs("status", "--json", s.View())), &report))
	return report.Backup.Error
}
