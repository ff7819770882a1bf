package integration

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

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// described makes a mount upload its manifests promptly, because seeding depends on them.
const described = "[housekeeping]\nmanifest_upload_interval = \"1 s\"\n"

// TestPlantedReplicas moves partitions to a broker that was seeded from the store. The broker gets
// in sync without any cold read and has every record, even if it is killed immediately afterwards.
// The same applies when the partitions move away and back during the grace period of the earlier
// deletion.
func TestPlantedReplicas(t *testing.T) {
	t.Parallel()
	settings := strings.ReplaceAll(clusterSettings, shortGrace, longGrace) + described
	c := newCluster(t, 3, rig.Options{Store: fsStore(t), Settings: settings, Broker: clusterBroker})
	first, target := c.nodes[0], c.nodes[2]
	// In its first run, the target is killed before its next checkpoint. Kafka's defaults leave a
	// minute for that.
	late := maps.Clone(clusterBroker)
	late["log.flush.offset.checkpoint.interval.ms"], late["replica.high.watermark.checkpoint.interval.ms"] = "3600000", "3600000"
	target.must(target.Broker.Configure(late))
	first.must(c.Up(c.ctx))
	target.must(target.Broker.Configure(clusterBroker))
	partitions, records := 2, 6000
	if soak() {
		partitions, records = 100, 90_000
	}
	c.do("create", "topic=main", fmt.Sprint("partitions=", partitions), "brokers=1,2", "min=1000", "max=3000", "config.segment.bytes=1048576", "config.file.delete.delay.ms=1000")
	c.do("produce", "topic=main", fmt.Sprint("records=", records), "batch=65536")
	c.evict()
	if n := len(first.remote()); n < 8 {
		t.Fatalf("%d remote segments", n)
	}
	for round := range 2 {
		if round == 1 {
			c.plantInVain(target, "main", partitions)
		}
		planted := c.plant(target, "main", partitions)
		begun := time.Now()
		c.do("reassign", "topic=main", "brokers=1,3")
		c.inSync()
		t.Logf("round %d: in sync after %v", round+1, time.Since(begun))
		if n := target.metric("tierfs_fetched_bytes_total"); round == 0 && n > 0 {
			t.Errorf("to be in sync the broker read %v bytes from the store", n)
		}
		unchanged(t, planted, restrict(target.remote(), planted))
		target.must(target.Broker.Kill())
		points, err := os.ReadFile(filepath.Join(target.View(), "recovery-point-offset-checkpoint"))
		if err != nil || round == 0 && bytes.Contains(points, []byte("main")) {
			t.Fatalf("the kill was to come before the checkpoint: %q, %v", points, err)
		}
		before := target.coldReads()
		target.must(target.Broker.Start(c.ctx))
		if n := target.coldReads() - before; n > 0 {
			t.Errorf("a start after a kill read %v chunks of remote segments", n)
		}
		c.verify(c.nodes[2:], "main")
		if round == 0 {
			c.do("reassign", "topic=main", "brokers=1,2")
			target.eventually("the directories are gone", func() (bool, error) { return len(target.directories("main-", "")) == 0, nil })
		}
	}
	c.verify(c.nodes[:1], "main")
}

// plantInVain seeds partitions that are not assigned to the broker, and restarts it cleanly. The
// broker must not find them, or it would keep them as strays.
func (c *cluster) plantInVain(f *fixture, topic string, partitions int) {
	c.t.Helper()
	c.plant(f, topic, partitions)
	f.must(f.Broker.Stop())
	f.must(f.Broker.Start(c.ctx))
	if left := f.directories(topic+"-", ""); len(left) > 0 {
		c.t.Fatalf("a start after a clean stop has found %v", left)
	}
	f.eventually("what was taken back is removed", func() (bool, error) {
		left, err := os.ReadDir(filepath.Join(f.BackingPath(), ".tierfs", "planting"))
		return len(left) == 0, err
	})
}

// plantedRow matches a partition's row in the output of `tierfs plant`, up to the segment count.
var plantedRow = regexp.MustCompile(`(?m)^\S+-\d+ +(\d+) `)

// plant seeds a broker with a topic's partitions, using a plan that assigns them to it and to the
// first broker. It returns the broker's remote segments.
func (c *cluster) plant(f *fixture, topic string, partitions int) map[string]int64 {
	c.t.Helper()
	var moves []string
	for i := range partitions {
		moves = append(moves, fmt.Sprintf(`{"topic":%q,"partition":%d,"replicas":[1,%d]}`, topic, i, c.id(f)))
	}
	plan := filepath.Join(c.t.TempDir(), "plan.json")
	f.must(os.WriteFile(plan, []byte(`{"version":1,"partitions":[`+strings.Join(moves, ",")+`]}`), 0o600))
	f.eventually("the other brokers have described the partitions", func() (bool, error) {
		r, err := f.Daemon.Run(c.ctx, "plant", "--dry-run", "--reassignment", plan, f.View())
		c.t.Logf("%s%s", r.Stdout, r.Stderr)
		segments := 0 // a manifest may be from the time of the first uploads
		for _, row := range plantedRow.FindAllStringSubmatch(r.Stdout, -1) {
			n, _ := strconv.Atoi(row[1]) // digits
			segments += n
		}
		return r.Code == 0 && segments >= 4, err
	})
	if n := len(f.remote()); n > 0 {
		c.t.Errorf("a dry run has planted %d segments", n)
	}
	c.t.Log(f.tierfs("plant", "--reassignment", plan, f.View()))
	planted := f.remote()
	if len(planted) < 4 {
		c.t.Fatalf("planted: %v", planted)
	}
	return planted
}

// TestPlantedReplicaTruncates checks that a seeded replica has the leader epochs of its records.
// When a broker with a shorter log becomes leader, the replica finds the divergence point and
// truncates there, in the middle of a seeded segment.
func TestPlantedReplicaTruncates(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, rig.Options{Store: fsStore(t), Settings: clusterSettings + described, Broker: clusterBroker})
	first, behind, target := c.nodes[0], c.nodes[1], c.nodes[2]
	first.must(c.Up(c.ctx))
	c.do("create", "topic=main", "brokers=2,1", "min=1000", "max=3000", "config.segment.bytes=1048576", "config.unclean.leader.election.enable=true")
	c.do("produce", "topic=main", "records=1300", "batch=65536")
	c.inSync()
	c.evict()
	c.do("lead", "topic=main", "broker=1")
	behind.must(behind.Broker.Stop())
	c.do("served", "topic=main")
	c.do("produce", "topic=main", "records=2000", "batch=65536")
	first.eventually("the leader has described records that the other broker lacks", func() (bool, error) {
		r, err := target.Daemon.Run(c.ctx, "plant", "--dry-run", "--topic", "ma*", target.View())
		return regexp.MustCompile(`main-0 +[4-9] `).MatchString(r.Stdout), err
	})
	t.Log(target.tierfs("plant", "--topic", "ma*", target.View()))
	c.do("reassign", "topic=main", "brokers=1,2,3")
	first.must(errors.Join(target.Broker.Stop(), first.Broker.Stop()))
	behind.must(behind.Broker.Start(c.ctx))
	c.do("served", "topic=main")
	first.must(errors.Join(target.Broker.Start(c.ctx), first.Broker.Start(c.ctx)))
	c.inSync()
	if got, want := target.wholeLog("main-0"), behind.wholeLog("main-0"); !bytes.Equal(got, want) || len(want) < 2<<20 || len(want) > 3<<20 {
		t.Errorf("the planted replica has %d bytes, the leader %d; the same: %v", len(got), len(want), bytes.Equal(got, want))
	}
}

// wholeLog returns the bytes of all segments of a partition.
func (f *fixture) wholeLog(partition string) (log []byte) {
	f.t.Helper()
	paths, err := filepath.Glob(filepath.Join(f.View(), partition, "*.log"))
	f.must(err)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		f.must(err)
		log = append(log, data...)
	}
	return log
}
