package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/kafka"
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
	deaf := binaryOf(t, binaries.Release) // ignores the crash instructions, which are meant for one node
	c := newCluster(t, 3, rig.Options{Store: store, Settings: clusterSettings, Broker: clusterBroker})
	first, dying, away := c.nodes[0], c.nodes[1], c.nodes[2]
	for _, f := range c.nodes { // other tests cover this with the race detector
		f.Daemon.SetBinary(deaf)
	}
	dying.Daemon.SetBinary(binary)
	first.must(c.Up(c.ctx))
	for _, topic := range []string{"main", "gone"} {
		c.filled(topic)
	}
	c.inSync()
	c.evict()
	c.storedOnce()

	c.underLoad(0, func(load *kafka.Call) { c.restored(first, load) })
	points := []string{"share:hold:done"}
	if soak() {
		points = []string{"share:look:done", "share:registry:done", "upload:intent:done", "share:hold", "share:hold:done", "upload:record", "upload:record:done"}
	}
	for _, point := range points {
		c.underLoad(inFlight, func(load *kafka.Call) { c.diesAt(dying, orders, point, load) })
	}
	c.deletedWithout(away, dying, orders)
	c.readAll("main")
	first.eventually("the volumes know each other", func() (bool, error) {
		said := first.tierfs("status", first.View())
		return strings.Contains(said, "which saves about") && strings.Contains(said, dying.status().Volume), nil
	})
}

// filled makes a topic of some segments.
func (c *cluster) filled(topic string) {
	c.t.Helper()
	c.do("create", "topic="+topic, "partitions=1", "replication=3", "min=1000", "max=3000",
		"config.min.insync.replicas=2", "config.segment.bytes=1048576", "config.file.delete.delay.ms=1000")
	c.do("produce", "topic="+topic, "records=4000", "batch=65536")
}

// readAll reads what there is of a topic from each broker's own copy, most of it from evicted segments.
func (c *cluster) readAll(topic string) {
	c.t.Helper()
	c.inSync()
	c.evict()
	records := 0
	for i, f := range c.nodes {
		before := f.coldReads()
		c.do("lead", "topic="+topic, fmt.Sprint("broker=", c.id(f)))
		n := c.do("consume", "topic="+topic, "from=start").Int("records")
		if i > 0 && int(n) != records || n == 0 || f.coldReads() == before || f.metric("tierfs_batch_checksum_failures_total") != 0 {
			c.t.Errorf("broker %d has %d records, the one before it %d; %v cold reads", c.id(f), n, records, f.coldReads()-before)
		}
		records = int(n)
	}
}

// storedOnce compares the bucket with one broker's log.
func (c *cluster) storedOnce() {
	c.t.Helper()
	var stored, uploaded float64
	objects, err := c.store.Objects("", "")
	c.nodes[0].must(err)
	for _, size := range objects {
		stored += float64(size)
	}
	for _, f := range c.nodes {
		uploaded += f.metric("tierfs_upload_bytes_total")
	}
	log := float64(c.nodes[0].status().Bytes["remote"])
	c.t.Logf("%.0f bytes of log: %.3f bytes in the bucket for each, and %.3f uploaded", log, stored/log, uploaded/log)
	if log < 8<<20 || stored > 1.05*log || uploaded > 1.1*log {
		c.t.Errorf("the bucket has %d objects", len(objects))
	}
}

// diesAt kills a broker's tierfs with SIGKILL at a crash point that the load reaches, which also
// halts the broker. It then restarts both.
func (c *cluster) diesAt(f *fixture, orders, point string, load *kafka.Call) {
	c.t.Helper()
	f.must(os.WriteFile(orders, []byte("crash "+point+"@1\n"), 0o600))
	if strings.HasPrefix(point, "share:registry") { // it comes once for each topic
		c.filled("fresh")
	}
	f.awaitCrash(orders, point)
	f.must(load.More(c.ctx, 200))
	f.must(f.Daemon.Start(c.ctx))
	f.must(f.Broker.Start(c.ctx))
	c.inSync()
}

// awaitCrash waits until the node's tierfs has died at the crash point, and its broker has halted.
func (f *fixture) awaitCrash(orders, point string) {
	f.t.Helper()
	select {
	case <-f.Daemon.Process().Done():
	case <-time.After(wait.Timeout()):
		f.t.Fatalf("tierfs has not come to %s", point)
	}
	f.must(f.Daemon.Kill())
	f.must(os.Remove(orders))
	f.awaitHalt()
}

// deletedWithout deletes a topic, and the beginning of another, while one broker is down. A second
// broker dies during the deletion. The first broker's segments stay in the store until it has
// deleted them too.
func (c *cluster) deletedWithout(away, dying *fixture, orders string) {
	c.t.Helper()
	f := c.nodes[0]
	count := func(part, suffix string) int {
		objects, err := c.store.Objects(part, suffix)
		f.must(err)
		return len(objects)
	}
	const gone, first = "/gone-0/", "/main-0/00000000000000000000-"
	had := count(gone, ".log")
	f.must(away.Broker.Kill())
	f.must(away.Daemon.Kill())
	f.must(os.WriteFile(orders, []byte("hold retire:release\n"), 0o600))
	c.do("delete", "topic=gone")
	dying.eventually("the broker has deleted the topic", func() (bool, error) { return len(dying.directories("gone-", "")) == 0, nil })
	f.must(os.WriteFile(orders, []byte("crash retire:release:done@1\n"), 0o600))
	dying.awaitCrash(orders, "a deletion")
	dying.must(dying.Daemon.Start(c.ctx))
	dying.must(dying.Broker.Start(c.ctx))
	// Kafka gives up if a broker that has just started is late
	f.eventually("the beginning of the topic is deleted", func() (bool, error) {
		_, err := f.Do(c.ctx, "trim", "topic=main", "offset=1500")
		return err == nil, nil
	})
	f.eventually("the others give back what they had", func() (bool, error) {
		return count(gone, ".ref") == had && count(first, ".ref") == 1, nil
	})
	if n := count(gone, ".log"); n != had || had < 2 || count(first, ".log") != 1 {
		c.t.Errorf("of the %d objects that a broker has that is away, %d are left", had, n)
	}
	away.must(away.Daemon.Start(c.ctx))
	away.must(away.Broker.Start(c.ctx))
	c.inSync()
	f.eventually("the last one deletes the segment", func() (bool, error) { return count(first, ".doomed") == 1, nil })
}
