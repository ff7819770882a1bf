//go:build nightly

package readbucket

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket"
)

const watermarkInterval = "replica.high.watermark.checkpoint.interval.ms"

// Until its next checkpoint, Kafka does not list a new partition, and lists a recreated one with the high
// watermark of the deleted topic. Neither may upload the records that it accepts below min.insync.replicas.
func TestUncommittedSegmentsOfNewPartitions(t *testing.T) {
	t.Parallel()
	options := fixture.BackupOptions(rig.FS(t.TempDir()), "new")
	options.Broker[watermarkInterval] = "3600000"
	c := fixture.NewCluster(t, 3, options)
	leader, follower, control := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	leader.Must(control.Daemon.Close())
	control.Daemon = nil // this broker runs on a plain directory
	c.Nodes = c.Nodes[:2]
	leader.Must(c.Up(c.Ctx))
	b := belowMinISR{fixture.NewSite(leader, "new")}

	// A clean shutdown writes the checkpoint.
	leaders := map[string]*fixture.Node{"1": leader, "3": control}
	for id, node := range leaders {
		c.MustDo("create", "topic=recreated"+id, "partitions=1", "brokers="+id)
		b.produce("recreated"+id, "deleted", 4000, kgo.AllISRAcks())
		b.Must(node.Broker.Stop())
		b.Must(node.Broker.Start(b.Ctx))
	}
	for id := range leaders {
		b.DeleteTopic("recreated" + id)
		for _, topic := range []string{"recreated", "unlisted"} {
			c.MustDo("create", "topic="+topic+id, "partitions=1", "brokers="+id+",2", "config.min.insync.replicas=2")
		}
	}
	c.AwaitInSync()
	b.Must(follower.Broker.Stop())

	for id, node := range leaders {
		for _, topic := range []string{"recreated", "unlisted"} {
			b.produce(topic+id, "uncommitted", 3500, kgo.LeaderAck())
			b.checkEnd(b.Bootstrap(), topic+id, 0)
		}
		checkpoint, err := os.ReadFile(filepath.Join(node.View(), bucket.WatermarkFile))
		b.Must(err)
		if want := "0\n1\nrecreated" + id + " 0 4000\n"; string(checkpoint) != want {
			t.Fatalf("broker %s has the checkpoint %q, want %q", id, checkpoint, want)
		}
	}

	wantNoUploads := func(when string) {
		evicted, err := leader.Daemon.Run(b.Ctx, "evict", "--all", leader.View())
		b.Must(err)
		if !strings.Contains(evicted.Stdout, "high watermark") {
			t.Errorf("%s, evict does not name the high watermark: %+v", when, evicted)
		}
		for _, topic := range []string{"recreated1", "unlisted1"} {
			if n := b.uploads(leader, topic); n > 0 {
				t.Errorf("%s, %s has uploaded %d uncommitted segments", when, topic, n)
			}
		}
	}
	wantNoUploads("while the broker runs")

	// The next daemon has not seen the topic's deletion, and a dead broker writes no checkpoint.
	b.Must(leader.Broker.Kill())
	_, err := leader.Daemon.KillRole(daemon.Serves)
	b.Must(err)
	b.Must(leader.Daemon.TakenOver(b.Ctx, 1))
	wantNoUploads("after a takeover")

	delete(options.Broker, watermarkInterval)
	b.Must(leader.Broker.Configure(options.Broker))
	b.Must(leader.Broker.Start(b.Ctx))
	b.Must(follower.Broker.Start(b.Ctx))
	c.AwaitInSync()
	for _, topic := range []string{"recreated1", "unlisted1"} {
		b.produce(topic, "committed", 3500, kgo.AllISRAcks())
		b.Eventually("the committed segments are uploaded", func() (bool, error) { return b.uploads(leader, topic) >= 3, nil })
	}
}

// uploads returns the number of markers in a topic's only partition.
func (b belowMinISR) uploads(node *fixture.Node, topic string) int {
	markers, err := filepath.Glob(filepath.Join(node.BackingPath(), topic+"-0", "*.uploaded"))
	b.Must(err)
	return len(markers) + len(node.Evicted(topic))
}
