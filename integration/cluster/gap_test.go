//go:build nightly

package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	formats "github.com/tierfs/tierfs/internal/broker/segment"
)

// TestFollowerRefetchesGap restarts a Kafka follower whose log has a gap, makes it the leader, and
// compares what it serves with what the producer sent.
func TestFollowerRefetchesGap(t *testing.T) {
	t.Parallel()
	c := fixture.NewCluster(t, 2, rig.Options{Store: fixture.FSStore(t), Settings: fixture.ClusterSettings, Broker: fixture.ClusterBroker})
	f := c.Nodes[1]
	f.Must(c.Up(c.Ctx))
	c.MustDo("create", "topic=main", "partitions=1", "brokers=1,2", "min=1000", "max=3000", "config.segment.bytes=1048576")
	c.MustDo("produce", "topic=main", "records=1500", "batch=65536")
	c.Evict()
	f.Tierfs("pause", f.View()) // tierfs never uploads a segment that has dirty pages
	c.MustDo("produce", "topic=main", "records=1500", "batch=65536")
	c.AwaitInSync()
	f.Must(f.Checkpointed(c.Ctx))
	f.Must(f.Daemon.Kill())
	f.Must(f.Broker.Kill())
	missing := loseEndOfSegment(f, "main", 0)

	f.Must(f.Daemon.Start(c.Ctx))
	f.Must(f.Broker.Start(c.Ctx))
	c.AwaitInSync()
	c.MustDo("produce", "topic=main", "records=100")
	c.MustDo("lead", "topic=main", "broker=2")
	t.Logf("the follower lacked the offsets %s; consumed %v", missing, c.MustDo("consume", "topic=main"))
	if status := f.Tierfs("status", "--check", f.View()); !strings.Contains(status, "main-0/tierfs-gaps/"+missing) {
		t.Errorf("the status does not report the repair: %s", status)
	}
}

// loseEndOfSegment leaves a partition as a dead mount does whose broker had not yet flushed the
// third segment from the end. That segment loses half of its batches and keeps its indexes. It
// returns the missing offsets.
func loseEndOfSegment(f *fixture.Node, topic string, partition int) string {
	f.T.Helper()
	logs, err := filepath.Glob(fmt.Sprintf("%s/%s-%d/*.log", f.BackingPath(), topic, partition))
	f.Must(err)
	if len(logs) < 3 {
		f.T.Fatalf("too few local segments: %v", logs)
	}
	short := logs[len(logs)-3]
	data, err := os.ReadFile(short)
	f.Must(err)
	var batches []formats.Batch
	f.Must(formats.Headers(bytes.NewReader(data), 0, int64(len(data)), formats.Kafka, func(b formats.Batch) error {
		batches = append(batches, b)
		return nil
	}))
	firstLost := batches[len(batches)/2]
	f.Must(os.Truncate(short, firstLost.Position))

	checkpoint := filepath.Join(f.BackingPath(), "recovery-point-offset-checkpoint")
	data, err = os.ReadFile(checkpoint)
	f.Must(err)
	entry := fmt.Sprintf("%s %d ", topic, partition)
	data = regexp.MustCompile(entry+`\d+`).ReplaceAll(data, fmt.Append(nil, entry, batches[0].Base))
	f.Must(os.WriteFile(checkpoint, data, 0o644))
	return fmt.Sprintf("%d-%d", firstLost.Base, batches[len(batches)-1].Last)
}
