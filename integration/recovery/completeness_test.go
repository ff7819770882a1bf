//go:build nightly

package recovery

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
)

// announcedLoss is that of the interval in [fixture.BackupOptions].
const announcedLoss = 68 * time.Second

func timeFlag(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// catLines runs cat, and returns its exit status and the number of records.
func catLines(s *fixture.Site, args ...string) (code, records int) {
	s.T.Helper()
	r, err := s.Daemon.Run(s.Ctx, append([]string{"cat", "--config", s.Daemon.Config()}, args...)...)
	s.Must(err)
	s.T.Logf("cat %q: exit status %d\n%s", args, r.Code, r.Stderr)
	return r.Code, strings.Count(r.Stdout, "\n")
}

// TestTopicWithoutTieringDoesNotCount loses a cluster that has a busy topic without tiering.
func TestTopicWithoutTieringDoesNotCount(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 2)
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "lost")
	o.Settings += "[[retention.topic]]\nname = \"scratch-*\"\ntiered_storage = false\n"
	c := fixture.NewCluster(t, 1, o)
	c.Nodes[0].Must(c.Up(c.Ctx))
	lost := fixture.NewSite(c.Nodes[0], "lost")

	scratch, orders := lost.Create("scratch-1", 1, 0), lost.Create("orders", 1, 0)
	lost.Write("scratch-1", scratch, false, 60)
	lost.Write("orders", orders, false, 600)
	committed := lost.Read("billing", "orders", orders, 100).Committed
	lost.BackedUp("orders", orders)
	for range 2 { // the first point may have begun earlier
		last := lost.Status().Kafka.RecoveryPoint
		lost.Eventually("there is a new point", func() (bool, error) { return lost.Status().Kafka.RecoveryPoint != last, nil })
	}

	if r, err := lost.Daemon.Run(lost.Ctx, "check", "--from", store.URL()); err != nil || r.Code != 0 {
		t.Errorf("the drill exits with %d: %v\n%s%s", r.Code, err, r.Stdout, r.Stderr)
	}
	lost.Must(c.Kill())

	s := fixture.StartSite(t, fixture.BackupOptions(store, "new"), "new")
	t.Log(s.Tierfs(s.AttachArgs(store, "lost", "--at", "latest", s.View())...))
	if end := s.Offsets("orders", orders).End[0]; end != 600 {
		t.Fatalf("orders has %d of 600 records", end)
	}
	s.Resumes("billing", "orders", orders, committed)
}

// TestBucketThatRefusesWrites lets the mount fail to store records, while the commands can read the bucket.
func TestBucketThatRefusesWrites(t *testing.T) {
	t.Parallel()
	store, p := fixture.FaultyStore(t)
	s := fixture.StartSite(t, fixture.BackupOptions(store, "own"), "own")
	orders := s.Create("orders", 1, 0)
	s.Write("orders", orders, false, 600)
	s.BackedUp("orders", orders)

	checks := [][]string{
		{"status", "--check", s.View()},
		{"status", "--check", "--from", store.URL(), "--config", s.Daemon.Config()},
		{"check", "--from", store.URL(), "--config", s.Daemon.Config()},
	}
	await := func(what string, code int) {
		for _, args := range checks {
			s.EventuallyAfter(announcedLoss, strings.Join(args, " ")+" "+what, func() (bool, error) {
				r, err := s.Daemon.Run(s.Ctx, args...)
				return r.Code == code, err
			})
		}
	}
	await("passes", 0)

	s.Must(p.Set(s.Ctx, proxy.ReadOnly))
	s.Write("orders", orders, false, 1200)
	await("fails", 1)
	if code, n := catLines(s, "--at", timeFlag(time.Now()), "orders"); code != 1 {
		t.Errorf("cat --at exits with %d, and has %d of 1,800 records", code, n)
	}

	s.Must(p.Set(s.Ctx, proxy.Pass))
	await("passes again", 0)
}

// TestPausedBackup ends a broker whose mount has uploaded nothing since a pause.
func TestPausedBackup(t *testing.T) {
	t.Parallel()
	s := fixture.StartSite(t, fixture.BackupOptions(fixture.FSStore(t), "own"), "own")
	orders := s.Create("orders", 1, 0)
	s.Write("orders", orders, false, 60)
	s.AwaitNewPoint()
	s.Tierfs("pause", s.View())
	s.Write("orders", orders, false, 60)
	s.EventuallyAfter(announcedLoss, "the mount's status in the store makes cat fail", func() (bool, error) {
		r, err := s.Daemon.Run(s.Ctx, "cat", "--config", s.Daemon.Config(), "orders")
		return r.Code == 1 && strings.Contains(r.Stderr, "the backup was behind"), err
	})

	s.Must(s.Broker.Stop())
	s.Must(s.Daemon.Stop())
	if r, err := s.Daemon.Run(s.Ctx, "cat", "--config", s.Daemon.Config(), "orders"); r.Code != 1 || !strings.Contains(r.Stderr, "at the unmount") {
		t.Errorf("after the unmount, cat exits with %d: %v\n%s", r.Code, err, r.Stderr)
	}

	s.Must(s.Daemon.Start(s.Ctx))
	s.Tierfs("resume", s.View())
	s.Must(s.Store.AwaitRecords(s.Ctx, s.ID, "orders", map[int32]int64{0: 120}))
	s.Must(s.Daemon.Stop())
	if code, n := catLines(s, "orders"); code != 0 || n != 120 {
		t.Errorf("after the remedy, cat exits with %d, and has %d of 120 records", code, n)
	}
}

// TestCatWaitsForTheBackup asks for the records before a time that has only just passed.
func TestCatWaitsForTheBackup(t *testing.T) {
	t.Parallel()
	s := fixture.StartSite(t, fixture.BackupOptions(fixture.FSStore(t), "own"), "own")
	orders := s.Create("orders", 2, 0)
	s.Write("orders", orders, false, 60)
	s.BackedUp("orders", orders)
	s.AwaitNewPoint()

	s.Tierfs("pause", s.View())
	s.Write("orders", orders, false, 540)
	until := timeFlag(time.Now())
	s.Tierfs("resume", s.View())
	if code, n := catLines(s, "--until", until, "orders"); code != 0 || n != 600 {
		t.Errorf("cat exits with %d, and has %d of 600 records", code, n)
	}

	s.Tierfs("pause", s.View())
	s.Write("orders", orders, false, 60)
	if code, n := catLines(s, "--until", timeFlag(time.Now()), "orders"); code != 1 {
		t.Errorf("without a backup of the last records, cat exits with %d, and has %d of 660", code, n)
	}
}

// TestAtHasAllRecordsOrFails delays the recovery points by a transaction in another topic, and then ends them.
func TestAtHasAllRecordsOrFails(t *testing.T) {
	t.Parallel()
	properties := filepath.Join(t.TempDir(), "client.properties")
	if err := os.WriteFile(properties, []byte("security.protocol=PLAINTEXT\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	o := fixture.BackupOptions(fixture.FSStore(t), "own")
	o.Settings += fmt.Sprintf("[kafka]\ncommand_config = %q\n", properties)
	s := fixture.StartSite(t, o, "own")
	orders := s.Create("orders", 1, 0)
	s.Create("other", 1, 0)
	s.Write("orders", orders, false, 120)
	s.AwaitNewPoint()

	client := pipelineClient(s, kgo.TransactionalID("long"), kgo.TransactionTimeout(15*time.Minute))
	defer client.Close()
	s.Must(client.BeginTransaction())
	s.Must(client.ProduceSync(s.Ctx, &kgo.Record{Topic: "other"}).FirstErr())
	s.Eventually("the transaction delays the point", func() (bool, error) { return s.Status().Kafka.PointDelay != "", nil })

	s.Write("orders", orders, false, 480)
	s.BackedUp("orders", orders)
	s.Eventually("--at has all 600 records", func() (bool, error) {
		code, n := catLines(s, "--at", timeFlag(time.Now()), "orders")
		return code == 0 && n == 600, nil
	})

	s.Must(os.WriteFile(properties, []byte("security.protocol=SSL\n"), 0o600))
	s.Eventually("the connection has ended", func() (bool, error) { return s.Status().Kafka.Error != "", nil })
	ended := time.Now()
	s.Write("orders", orders, false, 600)
	s.Must(s.Store.AwaitRecords(s.Ctx, s.ID, "orders", s.Offsets("orders", orders).End))
	s.EventuallyAfter(announcedLoss, "the announced loss has passed", func() (bool, error) { return time.Since(ended) > announcedLoss, nil })
	if code, n := catLines(s, "--at", timeFlag(time.Now()), "orders"); code != 1 {
		t.Errorf("without later points, cat --at exits with %d, and has %d of 1,200 records", code, n)
	}
}
