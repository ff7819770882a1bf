//go:build nightly

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestSharingBrokers runs a cluster whose volumes share objects, as new volumes do by default. The
// bucket has each segment once. One broker loses its disk and is restored, one dies during an
// upload and during a deletion, and one is down for longer than the grace period while the others
// delete segments that it has. Every replica stays intact.
func TestSharingBrokers(t *testing.T) {
	t.Parallel()
	store, orders := rig.FS(t.TempDir()), filepath.Join(t.TempDir(), "orders")
	store.Env = append(store.Env, "TIERFS_CRASHPOINTS="+orders)
	deaf := fixture.BinaryOf(t, binaries.Release) // ignores the crash instructions, which are meant for one node
	c := fixture.NewCluster(t, 3, rig.Options{
		Store: store, Settings: fixture.ClusterSettings, Broker: fixture.ClusterBroker,
		ClusterID: "q1Sh-9_ISia_zwGINzRvyQ==", // Kafka accepts it, but it is no valid name of a group
	})
	first, dying, down := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, f := range c.Nodes { // other tests cover this with the race detector
		f.Daemon.SetBinary(deaf)
	}
	dying.Daemon.SetBinary(fixture.Binary)
	first.Must(c.Up(c.Ctx))
	for _, topic := range []string{"main", "gone"} {
		createFilledTopic(c, topic)
	}
	c.AwaitInSync()
	c.Evict()
	checkStoredOnce(c)

	underLoad(c, 0, func(load *kafkaserver.Call) { restoreUnderLoad(c, first, load) })
	points := []string{"share:hold:done"}
	if fixture.Soak() {
		points = []string{"share:look:done", "share:registry:done", "upload:intent:done", "share:hold", "share:hold:done", "upload:record", "upload:record:done"}
	}
	for _, point := range points {
		underLoad(c, fixture.InFlight, func(load *kafkaserver.Call) { crashAt(c, dying, orders, point, load) })
	}
	deleteWhileDown(c, down, dying, orders)
	readAll(c, "main")
	first.Eventually("the volumes know each other", func() (bool, error) {
		output := first.Tierfs("status", first.View())
		return strings.Contains(output, "which saves about") && strings.Contains(output, dying.Status().Volume), nil
	})
}

// createFilledTopic makes a topic of some segments.
func createFilledTopic(c *fixture.Cluster, topic string) {
	c.T.Helper()
	c.MustDo("create", "topic="+topic, "partitions=1", "replication=3", "min=1000", "max=3000",
		"config.min.insync.replicas=2", "config.segment.bytes=1048576", "config.file.delete.delay.ms=1000")
	c.MustDo("produce", "topic="+topic, "records=4000", "batch=65536")
}

// readAll reads what there is of a topic from each broker's own copy, most of it from evicted segments.
func readAll(c *fixture.Cluster, topic string) {
	c.T.Helper()
	c.AwaitInSync()
	c.Evict()
	records := 0
	for i, f := range c.Nodes {
		before := f.ColdReads()
		c.MustDo("lead", "topic="+topic, fmt.Sprint("broker=", c.ID(f)))
		n := c.MustDo("consume", "topic="+topic, "from=start").Int("records")
		if (i > 0 && int(n) != records) || n == 0 || f.ColdReads() == before || f.Metric("tierfs_batch_checksum_failures_total") != 0 {
			c.T.Errorf("broker %d has %d records, the one before it %d; %v cold reads", c.ID(f), n, records, f.ColdReads()-before)
		}
		records = int(n)
	}
}

// checkStoredOnce compares the bucket with one broker's log.
func checkStoredOnce(c *fixture.Cluster) {
	c.T.Helper()
	var stored, uploaded float64
	objects, err := c.Store.Objects("", "")
	c.Nodes[0].Must(err)
	for _, size := range objects {
		stored += float64(size)
	}
	for _, f := range c.Nodes {
		uploaded += f.Metric("tierfs_upload_bytes_total")
	}
	log := float64(c.Nodes[0].Status().Bytes["remote"])
	c.T.Logf("%.0f bytes of log: %.3f bytes in the bucket for each, and %.3f uploaded", log, stored/log, uploaded/log)
	if log < 8<<20 || stored > 1.05*log || uploaded > 1.1*log {
		c.T.Errorf("the bucket has %d objects", len(objects))
	}
}

// crashAt kills a broker's tierfs with SIGKILL at a crash point that the load reaches, which also
// halts the broker. It then restarts both.
func crashAt(c *fixture.Cluster, f *fixture.Node, orders, point string, load *kafkaserver.Call) {
	c.T.Helper()
	f.Must(os.WriteFile(orders, []byte("crash "+point+"@1\n"), 0o600))
	if strings.HasPrefix(point, "share:registry") { // it comes once for each topic
		createFilledTopic(c, "fresh")
	}
	awaitCrash(f, orders, point)
	f.Must(load.More(c.Ctx, 200))
	f.Must(f.Daemon.Start(c.Ctx))
	f.Must(f.Broker.Start(c.Ctx))
	c.AwaitInSync()
}

// awaitCrash waits until the node's tierfs has died at the crash point, and its broker has halted.
func awaitCrash(f *fixture.Node, orders, point string) {
	f.T.Helper()
	select {
	case <-f.Daemon.Process().Done():
	case <-time.After(wait.Timeout()):
		f.T.Fatalf("tierfs has not come to %s", point)
	}
	f.Must(f.Daemon.Kill())
	f.Must(os.Remove(orders))
	f.AwaitHalt()
}

// deleteWhileDown deletes a topic, and the beginning of another, while one broker is down. A second
// broker dies during the deletion. The first broker's segments stay in the store until it has
// deleted them too.
func deleteWhileDown(c *fixture.Cluster, down, dying *fixture.Node, orders string) {
	c.T.Helper()
	f := c.Nodes[0]
	count := func(part, suffix string) int {
		objects, err := c.Store.Objects(part, suffix)
		f.Must(err)
		return len(objects)
	}
	const gone, first = "/gone-0/", "/main-0/00000000000000000000-"
	had := count(gone, ".log")
	f.Must(down.Broker.Kill())
	f.Must(down.Daemon.Kill())
	f.Must(os.WriteFile(orders, []byte("hold retire:release\n"), 0o600))
	c.MustDo("delete", "topic=gone")
	dying.Eventually("the broker has deleted the topic", func() (bool, error) { return len(dying.Directories("gone-", "")) == 0, nil })
	f.Must(os.WriteFile(orders, []byte("crash retire:release:done@1\n"), 0o600))
	awaitCrash(dying, orders, "a deletion")
	dying.Must(dying.Daemon.Start(c.Ctx))
	dying.Must(dying.Broker.Start(c.Ctx))
	// Kafka gives up if a broker that has just started is late
	f.Eventually("the beginning of the topic is deleted", func() (bool, error) {
		_, err := f.Do(c.Ctx, "trim", "topic=main", "offset=1500")
		return err == nil, nil
	})
	f.Eventually("the others give back what they had", func() (bool, error) {
		return count(gone, ".ref") == had && count(first, ".ref") == 1, nil
	})
	if n := count(gone, ".log"); n != had || had < 2 || count(first, ".log") != 1 {
		c.T.Errorf("of the %d objects of a broker that is down, %d are left", had, n)
	}
	down.Must(down.Daemon.Start(c.Ctx))
	down.Must(down.Broker.Start(c.Ctx))
	c.AwaitInSync()
	f.Eventually("the last one deletes the segment", func() (bool, error) { return count(first, ".doomed") == 1, nil })
}
