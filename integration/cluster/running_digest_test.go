//go:build nightly

package cluster

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// digestTopics maps the topics of TestEvictedSegmentsEqualTheirCopies to their setting preallocate.
var digestTopics = map[string]bool{"plain": false, "preallocated": true}

// recordsPerSegment is for records of 10,000 bytes. Such a segment is hashed in parts while it grows.
const recordsPerSegment = 500

// TestEvictedSegmentsEqualTheirCopies uploads and adopts segments by their running digests, while
// daemons are killed and unclean elections make replicas truncate what was hashed or uploaded.
func TestEvictedSegmentsEqualTheirCopies(t *testing.T) {
	t.Parallel()
	c := fixture.NewCluster(t, 2, rig.Options{
		Store: fixture.FSStore(t), Broker: fixture.ClusterBroker,
		Settings:   "[retention]\ndefault_local_retention_age = \"unlimited\"\ndisk_high_percent = 100\n",
		Controller: map[string]string{"unclean.leader.election.interval.ms": "1000"},
	})
	first, second := c.Nodes[0], c.Nodes[1]
	first.Must(c.Up(c.Ctx))
	for topic, preallocate := range digestTopics {
		c.MustDo("create", "topic="+topic, "partitions=1", "brokers=1,2", "min=10000", "max=10000",
			fmt.Sprint("config.segment.bytes=", recordsPerSegment*10_000), fmt.Sprint("config.preallocate=", preallocate),
			"config.unclean.leader.election.enable=true")
	}

	produceToAll(c, 3*recordsPerSegment)
	evictAndCompare(c)
	damageAdoptedSegment(c, first, second)

	killDaemonsUnderLoad(c)
	evictAndCompare(c)

	// The first election truncates about one segment, and the second one several.
	electUncleanly(c, first, second, recordsPerSegment*3/4)
	evictAndCompare(c)
	electUncleanly(c, second, first, recordsPerSegment*5/2)
	evictAndCompare(c)
}

func produceToAll(c *fixture.Cluster, records int) {
	c.T.Helper()
	for topic := range digestTopics {
		if r := c.MustDo("produce", "topic="+topic, fmt.Sprint("records=", records), "batch=65536"); r.Int("failed") > 0 {
			c.T.Fatalf("records of %s have failed: %v", topic, r)
		}
	}
}

func killDaemonsUnderLoad(c *fixture.Cluster) {
	var loads []*kafkaserver.Call
	for topic := range digestTopics {
		loads = append(loads, c.Nodes[0].Go("produce", "topic="+topic, "rate=400"))
	}

	for i := range 4 {
		f := c.Nodes[i%2]
		f.Must(loads[0].More(c.Ctx, recordsPerSegment*4/5))
		_, err := f.Daemon.KillRole(daemon.Serves)
		f.Must(err)
		f.Must(f.Daemon.TakenOver(c.Ctx, uint64(i/2+1)))
	}

	for _, load := range loads {
		c.Nodes[0].Must(load.More(c.Ctx, 2*recordsPerSegment))
		_, err := load.Stop(c.Ctx)
		c.Nodes[0].Must(err)
	}
}

// electUncleanly gives loser records that winner lacks, and then has winner elected. Both daemons
// keep running, so their digests see the truncation.
func electUncleanly(c *fixture.Cluster, loser, winner *fixture.Node, lost int) {
	winner.Must(winner.Broker.Stop())
	produceToAll(c, lost)
	loser.Must(loser.Broker.Stop())
	truncations := strings.Count(loser.Broker.Log().Text(), "Truncating to offset")

	winner.Must(winner.Broker.Start(c.Ctx))
	produceToAll(c, recordsPerSegment/2)
	loser.Must(loser.Broker.Start(c.Ctx))
	c.AwaitInSync()
	if strings.Count(loser.Broker.Log().Text(), "Truncating to offset") < truncations+len(digestTopics) {
		c.T.Fatalf("broker %d has not truncated its logs", c.ID(loser))
	}
	produceToAll(c, 2*recordsPerSegment)
}

// localSealed returns the content of a broker's sealed segments that are not evicted.
func localSealed(f *fixture.Node) map[string][]byte {
	f.T.Helper()
	copies := map[string][]byte{}
	evicted := f.Remote()
	for path := range fixture.Sealed(f.Segments()) {
		topic, _, _ := strings.Cut(path, "-")
		_, isOurs := digestTopics[topic]
		if _, isEvicted := evicted[path]; isOurs && !isEvicted {
			content, err := os.ReadFile(filepath.Join(f.View(), path))
			f.Must(err)
			copies[path] = content
		}
	}
	return copies
}

// evictAndCompare copies the sealed segments, evicts them, and compares what the store returns. The
// brokers take turns, so that the second one adopts objects.
func evictAndCompare(c *fixture.Cluster) {
	c.T.Helper()
	c.AwaitInSync()
	for _, f := range c.Nodes {
		f.Must(f.Checkpointed(c.Ctx))
		evictAndCompareWith(f, localSealed(f))
	}
}

func evictAndCompareWith(f *fixture.Node, copies map[string][]byte) {
	f.T.Helper()
	f.Tierfs("evict", "--all", f.View())
	f.Must(f.DropPages())

	compared := 0
	for path := range fixture.Restrict(f.Remote(), copies) {
		content, err := os.ReadFile(filepath.Join(f.View(), path))
		f.Must(err)
		if !bytes.Equal(content, copies[path]) {
			f.T.Errorf("%s of %s differs from the copy that was taken before its eviction", path, f.View())
		}
		compared++
	}

	f.T.Logf("%s: compared %d of %d sealed segments", f.View(), compared, len(copies))
	if compared < len(digestTopics) {
		f.T.Errorf("too few segments were evicted")
	}
	if log := f.Daemon.Log().Text(); strings.Contains(log, "an upload begins again") {
		f.T.Errorf("a running digest did not match its segment")
	}
}

// damageAdoptedSegment changes a byte on the follower's disk. A deep check reports that, and after
// the eviction the broker reads the original bytes.
func damageAdoptedSegment(c *fixture.Cluster, uploader, follower *fixture.Node) {
	follower.Tierfs("pause", follower.View())
	produceToAll(c, 2*recordsPerSegment)
	c.AwaitInSync()
	uploader.Must(uploader.Checkpointed(c.Ctx))
	evictAndCompareWith(uploader, localSealed(uploader))

	copies := localSealed(follower)
	victim := slices.Min(slices.Collect(maps.Keys(copies)))
	backing := follower.BackingPath() + "/" + victim
	follower.Tierfs("resume", follower.View())
	follower.Eventually("the follower adopts a segment", func() (bool, error) {
		_, err := os.Stat(strings.TrimSuffix(backing, ".log") + ".uploaded")
		return err == nil, nil
	})

	file, err := os.OpenFile(backing, os.O_WRONLY, 0)
	follower.Must(err)
	defer file.Close()
	_, err = file.WriteAt([]byte{^copies[victim][5000]}, 5000)
	follower.Must(err)

	r, err := follower.Daemon.Run(c.Ctx, "check", "--deep", follower.View())
	follower.Must(err)
	if report := fmt.Sprint(r); !strings.Contains(report, victim) || !strings.Contains(report, "has the original content") {
		c.T.Errorf("check --deep does not report %s: %s", victim, report)
	}

	follower.Must(follower.Checkpointed(c.Ctx))
	evictAndCompareWith(follower, copies)
	if _, isEvicted := follower.Remote()[victim]; !isEvicted {
		c.T.Errorf("%s was not evicted", victim)
	}
}
