package integration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/kafka"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// cluster wraps a rig.Cluster. Errors fail the test, and the cluster is closed when the test ends.
type cluster struct {
	*rig.Cluster
	t     *testing.T
	ctx   context.Context
	store rig.Store
	nodes []*fixture
	// lost contains the objects of volumes whose disks were lost, by the volume's part of the key.
	lost map[string]map[string]int64
}

// These settings determine how long unreferenced objects remain.
const (
	longGrace  = `delete_grace = "1 h"`
	shortGrace = `delete_grace = "1 s"`
)

// clusterSettings evict segments as early as possible, and make the cache too small to keep what
// was read.
const clusterSettings = "[retention]\ndefault_local_retention_size = \"0\"\n" + shortGrace + "\n" +
	"[cache]\nsize = \"16 MiB\"\nchunk_size = \"1 MiB\"\n"

// clusterBroker are server properties that prevent any movement that the test does not request.
var clusterBroker = map[string]string{
	"auto.leader.rebalance.enable": "false",
	"replica.lag.time.max.ms":      "5000",
}

// newCluster waits until the test may run the given number of brokers, and then sets them up. It
// replaces the root, the installation, the clients and the binary of o.
func newCluster(t *testing.T, brokers int, o rig.Options) *cluster {
	t.Helper()
	brokerLimit.Use(t, brokers)
	limit := 4 * wait.Timeout() // what a busy machine may take; alone it is a minute and a half
	if soak() {
		limit = 40 * time.Minute
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	o.Root, o.Install, o.Clients, o.Binary = t.TempDir(), install, clients, checkedFor(o.Store)
	r, err := rig.NewCluster(brokers, o)
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{Cluster: r, t: t, ctx: ctx, store: o.Store, lost: map[string]map[string]int64{}}
	for _, node := range r.Nodes {
		c.nodes = append(c.nodes, &fixture{Rig: node, t: t, ctx: ctx, store: o.Store})
	}
	t.Cleanup(c.close)
	return c
}

func (c *cluster) close() {
	if err := c.Close(); err != nil {
		c.t.Error(err)
	}
	for _, f := range c.nodes {
		f.afterwards()
	}
}

// in is the cluster for a subtest.
func (c *cluster) in(t *testing.T) *cluster {
	sub := *c
	sub.t, sub.nodes = t, nil
	for _, f := range c.nodes {
		sub.nodes = append(sub.nodes, f.in(t))
	}
	return &sub
}

// do sends a request to the cluster. Any node may be down.
func (c *cluster) do(verb string, args ...string) kafka.Reply {
	c.t.Helper()
	return c.nodes[0].do(verb, args...)
}

// id is a node's broker id.
func (c *cluster) id(f *fixture) int { return slices.Index(c.nodes, f) + 1 }

// brokers returns the ids of all brokers except without, which may be nil.
func (c *cluster) brokers(without *fixture) string {
	var ids []string
	for _, f := range c.nodes {
		if f != without {
			ids = append(ids, fmt.Sprint(c.id(f)))
		}
	}
	return "brokers=" + strings.Join(ids, ",")
}

// inSync waits until no replica lags or is being reassigned.
func (c *cluster) inSync() {
	c.t.Helper()
	c.nodes[0].eventually("all replicas are in sync", func() (bool, error) {
		r := c.do("replicas")
		return r.Int("partitions") > 0 && r.Int("under") == 0 && r.Int("moving") == 0, nil
	})
}

// each calls f for all nodes in parallel. f must return errors instead of failing the test.
func (c *cluster) each(f func(*rig.Rig) error) {
	c.t.Helper()
	if err := c.Each(f); err != nil {
		c.t.Fatal(err)
	}
}

// evict waits for the checkpoints of the brokers that have partitions (the others write none), and
// then uploads and evicts all eligible segments.
func (c *cluster) evict() {
	c.t.Helper()
	c.each(func(r *rig.Rig) error {
		partitions, err := filepath.Glob(filepath.Join(r.View(), "*-[0-9]*"))
		if err != nil || len(partitions) == 0 {
			return err
		}
		if err := r.Checkpointed(c.ctx); err != nil {
			return err
		}
		_, err = r.Daemon.Do(c.ctx, "evict", "--all", r.View())
		return errors.Join(err, r.DropPages())
	})
}

// verify reads each topic completely from the replicas on nodes, mostly from evicted segments, and
// runs `tierfs check` on their volumes.
func (c *cluster) verify(nodes []*fixture, topics ...string) {
	c.t.Helper()
	c.inSync()
	c.evict()
	for _, f := range nodes {
		before := f.coldReads()
		for _, topic := range topics {
			c.do("lead", "topic="+topic, fmt.Sprint("broker=", c.id(f)))
			r := c.do("consume", "topic="+topic)
			c.t.Logf("broker %d, %s: consumed %v", c.id(f), topic, r)
		}
		if f.coldReads() == before {
			c.t.Errorf("broker %d answered all that without a read of an evicted segment", c.id(f))
		}
		if n := f.metric("tierfs_batch_checksum_failures_total"); n != 0 {
			c.t.Errorf("broker %d: %v batches from the store were wrong", c.id(f), n)
		}
		c.t.Logf("broker %d: %s", c.id(f), strings.TrimSpace(f.tierfs("check", f.View())))
	}
	if r := c.do("logdirs"); r.Int("dirs") != 3 || r.Int("offline") != 0 {
		c.t.Errorf("log directories: %v", r)
	}
	for key, objects := range c.lost {
		unchanged(c.t, objects, c.nodes[0].objects(key))
	}
	c.inSync()
}

// volume is the part of keys that names a node's volume.
func (f *fixture) volume() string {
	f.t.Helper()
	return "/" + f.status().Volume + "/"
}

// set changes the settings of a node's tierfs, for its next start.
func (f *fixture) set(from, to string) {
	f.t.Helper()
	text, err := os.ReadFile(f.Daemon.Config())
	f.must(err)
	f.must(os.WriteFile(f.Daemon.Config(), []byte(strings.ReplaceAll(string(text), from, to)), 0o600))
}

// named returns the uploads that a node's volume refers to, including those pending deletion.
func (f *fixture) named() rig.Referenced {
	f.t.Helper()
	n, err := rig.ReadReferenced(f.BackingPath())
	f.must(err)
	return n
}

func (f *fixture) uploads(part string) map[string]bool {
	f.t.Helper()
	all, err := f.store.Uploads(part)
	f.must(err)
	return all
}

// exact checks that the bucket contains only the uploads that the volumes refer to, and those left
// by volumes whose disks were lost.
func (c *cluster) exact() {
	c.t.Helper()
	owned := map[string]bool{}
	for _, f := range c.nodes {
		f.eventually("the deletions of a volume are over", func() (bool, error) { return len(f.named().Dead) == 0, nil })
		live, prefix := f.named().Live, "tierfs"+f.volume()
		for key := range live {
			if owned[key] || !strings.HasPrefix(key, prefix) {
				c.t.Errorf("broker %d names %s, which is not its own", c.id(f), key)
			}
			owned[key] = true
		}
		c.t.Logf("broker %d names %d uploads", c.id(f), len(live))
	}
	for key := range c.lost {
		maps.Copy(owned, c.nodes[0].uploads(key))
	}
	have := c.nodes[0].uploads("")
	for key := range have {
		if !owned[key] {
			c.t.Errorf("%s is in the store, and no volume names it", key)
		}
	}
	for key := range owned {
		if !have[key] {
			c.t.Errorf("%s is not in the store", key)
		}
	}
}
