//go:build nightly

package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestSeededReplicas moves partitions to a broker that was seeded from the store. The broker gets
// in sync without any cold read and has every record, even if it is killed immediately afterwards.
// The same applies when the partitions move away and back during the grace period of the earlier
// deletion.
func TestSeededReplicas(t *testing.T) {
	t.Parallel()
	settings := strings.ReplaceAll(fixture.ClusterSettings, fixture.ShortGrace, fixture.LongGrace) + fixture.PromptManifests
	c := fixture.NewCluster(t, 3, rig.Options{Store: fixture.FSStore(t), Settings: settings, Broker: fixture.ClusterBroker})
	first, target := c.Nodes[0], c.Nodes[2]
	// In its first run, the target is killed before its next checkpoint. Kafka's defaults leave a
	// minute for that.
	late := maps.Clone(fixture.ClusterBroker)
	late["log.flush.offset.checkpoint.interval.ms"], late["replica.high.watermark.checkpoint.interval.ms"] = "3600000", "3600000"
	target.Must(target.Broker.Configure(late))
	first.Must(c.Up(c.Ctx))
	target.Must(target.Broker.Configure(fixture.ClusterBroker))
	partitions, records := 2, 6000
	if fixture.Soak() {
		partitions, records = 100, 90_000
	}
	c.MustDo("create", "topic=main", fmt.Sprint("partitions=", partitions), "brokers=1,2", "min=1000", "max=3000", "config.segment.bytes=1048576", "config.file.delete.delay.ms=1000")
	c.MustDo("produce", "topic=main", fmt.Sprint("records=", records), "batch=65536")
	c.Evict()
	if n := len(first.Remote()); n < 8 {
		t.Fatalf("%d remote segments", n)
	}
	for round := range 2 {
		if round == 1 {
			seedUnassigned(c, target, "main", partitions)
		}
		seeded := seedTopic(c, target, "main", partitions)
		begun := time.Now()
		c.MustDo("reassign", "topic=main", "brokers=1,3")
		c.AwaitInSync()
		t.Logf("round %d: in sync after %v", round+1, time.Since(begun))
		if n := target.Metric("tierfs_fetched_bytes_total"); round == 0 && n > 0 {
			t.Errorf("to be in sync the broker read %v bytes from the store", n)
		}
		fixture.Unchanged(t, seeded, fixture.Restrict(target.Remote(), seeded))
		target.Must(target.Broker.Kill())
		points, err := os.ReadFile(filepath.Join(target.View(), "recovery-point-offset-checkpoint"))
		if err != nil || (round == 0 && bytes.Contains(points, []byte("main"))) {
			t.Fatalf("the kill was to come before the checkpoint: %q, %v", points, err)
		}
		before := target.ColdReads()
		target.Must(target.Broker.Start(c.Ctx))
		if n := target.ColdReads() - before; n > 0 {
			t.Errorf("a start after a kill read %v chunks of remote segments", n)
		}
		c.Verify(c.Nodes[2:], "main")
		if round == 0 {
			c.MustDo("reassign", "topic=main", "brokers=1,2")
			target.Eventually("the directories are gone", func() (bool, error) { return len(target.Directories("main-", "")) == 0, nil })
		}
	}
	c.Verify(c.Nodes[:1], "main")
}

// seedUnassigned seeds partitions that are not assigned to the broker, and restarts it cleanly. The
// broker must not find them, or it would keep them as strays.
func seedUnassigned(c *fixture.Cluster, f *fixture.Node, topic string, partitions int) {
	c.T.Helper()
	seedTopic(c, f, topic, partitions)
	f.Must(f.Broker.Stop())
	f.Must(f.Broker.Start(c.Ctx))
	if left := f.Directories(topic+"-", ""); len(left) > 0 {
		c.T.Fatalf("a start after a clean stop has found %v", left)
	}
	f.Eventually("what was taken back is removed", func() (bool, error) {
		left, err := os.ReadDir(filepath.Join(f.BackingPath(), ".tierfs", "planting"))
		return len(left) == 0, err
	})
}

// seededRow matches a partition's row in the output of `tierfs seed`, up to the segment count.
var seededRow = regexp.MustCompile(`(?m)^\S+-\d+ +(\d+) `)

// seedTopic seeds a broker with a topic's partitions, using a plan that assigns them to it and to
// the first broker. It returns the broker's remote segments.
func seedTopic(c *fixture.Cluster, f *fixture.Node, topic string, partitions int) map[string]int64 {
	c.T.Helper()
	var moves []string
	for i := range partitions {
		moves = append(moves, fmt.Sprintf(`{"topic":%q,"partition":%d,"replicas":[1,%d]}`, topic, i, c.ID(f)))
	}
	plan := filepath.Join(c.T.TempDir(), "plan.json")
	f.Must(os.WriteFile(plan, []byte(`{"version":1,"partitions":[`+strings.Join(moves, ",")+`]}`), 0o600))
	f.Eventually("the other brokers have described the partitions", func() (bool, error) {
		r, err := f.Daemon.Run(c.Ctx, "seed", "--dry-run", "--reassignment", plan, f.View())
		c.T.Logf("%s%s", r.Stdout, r.Stderr)
		segments := 0 // a manifest may be from the time of the first uploads
		for _, row := range seededRow.FindAllStringSubmatch(r.Stdout, -1) {
			n, _ := strconv.Atoi(row[1]) // digits
			segments += n
		}
		return r.Code == 0 && segments >= 4, err
	})
	if n := len(f.Remote()); n > 0 {
		c.T.Errorf("a dry run has seeded %d segments", n)
	}
	c.T.Log(f.Tierfs("seed", "--reassignment", plan, f.View()))
	seeded := f.Remote()
	if len(seeded) < 4 {
		c.T.Fatalf("seeded: %v", seeded)
	}
	return seeded
}

// TestSeededReplicaTruncates checks that a seeded replica has the leader epochs of its records.
// When a broker with a shorter log becomes leader, the replica finds the divergence point and
// truncates there, in the middle of a seeded segment.
func TestSeededReplicaTruncates(t *testing.T) {
	t.Parallel()
	c := fixture.NewCluster(t, 3, rig.Options{Store: fixture.FSStore(t), Settings: fixture.ClusterSettings + fixture.PromptManifests, Broker: fixture.ClusterBroker})
	first, behind, target := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	first.Must(c.Up(c.Ctx))
	c.MustDo("create", "topic=main", "brokers=2,1", "min=1000", "max=3000", "config.segment.bytes=1048576", "config.unclean.leader.election.enable=true")
	c.MustDo("produce", "topic=main", "records=1300", "batch=65536")
	c.AwaitInSync()
	c.Evict()
	c.MustDo("lead", "topic=main", "broker=1")
	behind.Must(behind.Broker.Stop())
	c.MustDo("served", "topic=main")
	c.MustDo("produce", "topic=main", "records=2000", "batch=65536")
	first.Eventually("the leader has described records that the other broker lacks", func() (bool, error) {
		r, err := target.Daemon.Run(c.Ctx, "seed", "--dry-run", "--topic", "ma*", target.View())
		return regexp.MustCompile(`main-0 +[4-9] `).MatchString(r.Stdout), err
	})
	t.Log(target.Tierfs("seed", "--topic", "ma*", target.View()))
	c.MustDo("reassign", "topic=main", "brokers=1,2,3")
	first.Must(errors.Join(target.Broker.Stop(), first.Broker.Stop()))
	behind.Must(behind.Broker.Start(c.Ctx))
	c.MustDo("served", "topic=main")
	first.Must(errors.Join(target.Broker.Start(c.Ctx), first.Broker.Start(c.Ctx)))
	c.AwaitInSync()
	if got, want := wholeLog(target, "main-0"), wholeLog(behind, "main-0"); !bytes.Equal(got, want) || len(want) < 2<<20 || len(want) > 3<<20 {
		t.Errorf("the seeded replica has %d bytes, the leader %d; the same: %v", len(got), len(want), bytes.Equal(got, want))
	}
}
