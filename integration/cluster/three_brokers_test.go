//go:build nightly

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestThreeBrokers runs a cluster in which each broker has its own mount and volume, all in one
// bucket. Brokers, disks and daemons fail and recover while records are produced. After each
// failure, every record is read from the affected broker's replica, and at the end from every
// replica.
func TestThreeBrokers(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	// These volumes do not share, like those that an earlier version created. TestSharingBrokers
	// covers sharing.
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=off")
	store = fixture.WithWriteMode(store, "writeback") // as in a cluster whose replication is known
	c := fixture.NewCluster(t, 3, rig.Options{Store: store, Settings: fixture.ClusterSettings, Broker: fixture.ClusterBroker})
	c.Nodes[0].Must(c.Up(c.Ctx))
	for topic, partitions := range map[string]int{"main": 2, "small": 1} {
		c.MustDo("create", "topic="+topic, fmt.Sprint("partitions=", partitions), "replication=3", "min=1000", "max=3000",
			"config.min.insync.replicas=2", "config.segment.bytes=1048576", "config.file.delete.delay.ms=3000")
		c.MustDo("produce", "topic="+topic, fmt.Sprint("records=", 2500*partitions), "batch=65536")
	}
	var strays []stray
	rounds := 1
	if fixture.Soak() {
		rounds = 4
	}
	for i := range rounds {
		other, victim := i%3, (i+2)%3
		run := func(name string, victim int, refused int64, stage func(c *fixture.Cluster, f *fixture.Node, load *kafkaserver.Call)) {
			if !t.Run(fmt.Sprintf("%s, round %d", name, i+1), func(t *testing.T) {
				c := c.In(t)
				underLoad(c, refused, func(load *kafkaserver.Call) { stage(c, c.Nodes[victim], load) })
				c.Verify(c.Nodes[victim:victim+1], "main", "small")
			}) {
				t.FailNow()
			}
		}
		run("a broker is killed", other, 0, func(c *fixture.Cluster, f *fixture.Node, load *kafkaserver.Call) { killBroker(c, f, load) })
		if i == 0 {
			run("a lost disk is restored", 1, 0, func(c *fixture.Cluster, f *fixture.Node, load *kafkaserver.Call) { restoreUnderLoad(c, f, load) })
		}
		run("a disk is lost", victim, 0, func(c *fixture.Cluster, f *fixture.Node, _ *kafkaserver.Call) { replaceDisk(c, f) })
		var old map[string]bool
		run("replicas move away and back", victim, 0, func(c *fixture.Cluster, f *fixture.Node, _ *kafkaserver.Call) { old = moveAwayAndBack(c, f) })
		run("a tierfs is killed", victim, fixture.InFlight, func(c *fixture.Cluster, f *fixture.Node, load *kafkaserver.Call) {
			strays = append(strays, killMount(c, f, load, old))
		})
	}
	c.Verify(c.Nodes, "main", "small")
	c.CheckExactStore()
	deleteTopic(c, strays)
}

// killBroker kills a broker with SIGKILL while segments are being tiered. The others continue, and
// the broker catches up.
func killBroker(c *fixture.Cluster, f *fixture.Node, load *kafkaserver.Call) {
	c.Evict()
	evicted, sizes := f.Remote(), f.Segments()
	if len(evicted) < 4 {
		c.T.Fatalf("evicted under load: %v", evicted)
	}
	evictions := f.Metric("tierfs_evictions_total")
	f.Must(f.Broker.Kill())
	f.Must(load.More(c.Ctx, 600))
	f.Must(f.Broker.Start(c.Ctx))
	c.AwaitInSync()
	f.Eventually("segments go again", func() (bool, error) { return f.Metric("tierfs_evictions_total") > evictions, nil })
	fixture.Unchanged(c.T, evicted, fixture.Restrict(f.Remote(), evicted))
	fixture.Unchanged(c.T, fixture.Restrict(sizes, evicted), fixture.Restrict(f.Segments(), evicted))
}

// replaceDisk gives a broker a new disk and thus a new volume. It replicates from the other
// brokers, which have evicted most of the data.
func replaceDisk(c *fixture.Cluster, f *fixture.Node) {
	c.Evict()
	old := f.VolumeKey()
	f.Must(f.Broker.Stop())
	f.Must(f.Daemon.Stop())
	c.Lost[old] = f.Objects(old)
	f.ReplaceSetting(fixture.ShortGrace, fixture.LongGrace)
	entries, err := os.ReadDir(f.BackingDir)
	f.Must(err)
	for _, e := range entries {
		f.Must(os.RemoveAll(filepath.Join(f.BackingDir, e.Name())))
	}
	var fetched float64
	var remote int64
	for _, other := range c.Nodes {
		if other != f {
			fetched -= other.Metric("tierfs_store_bytes_total", "op", "get")
			remote = other.Status().Bytes["remote"]
		}
	}
	f.Must(f.Up(c.Ctx))
	c.AwaitInSync()
	for _, other := range c.Nodes {
		if other != f {
			fetched += other.Metric("tierfs_store_bytes_total", "op", "get")
		}
	}
	c.T.Logf("%d bytes of each replica were in the store only; to rebuild one, %.0f were fetched", remote, fetched)
	if remote == 0 || fetched < float64(remote)/2 {
		c.T.Errorf("the replicas were rebuilt from something else")
	}
	if f.VolumeKey() == old {
		c.T.Errorf("an empty disk has the volume %s of the old one", old)
	}
}

// moveAwayAndBack moves a topic's replicas off a broker and back during the grace period of the
// deleted objects. It returns the uploads that are pending deletion.
func moveAwayAndBack(c *fixture.Cluster, f *fixture.Node) map[string]bool {
	c.Evict()
	topic := f.VolumeKey() + "main-"
	old := f.Uploads(topic)
	c.MustDo("reassign", "topic=main", c.Brokers(f))
	f.Eventually("the directories are renamed", func() (bool, error) { // the broker removes each a second later
		return len(f.Directories("main-", "0"))+len(f.Directories("main-", "1")) == 0, nil
	})
	back := f.Go("reassign", "topic=main", c.Brokers(nil))
	f.Eventually("the directories are there again", func() (bool, error) {
		return len(f.Directories("main-", "0")) == 1 && len(f.Directories("main-", "1")) == 1, nil
	})
	c.T.Logf("back, and there are %v", f.Directories("main-", ""))
	_, err := back.Wait(c.Ctx)
	f.Must(err)
	c.AwaitInSync()
	f.Eventually("the old directories go", func() (bool, error) { return len(f.Directories("main-", "-delete")) == 0, nil })
	c.Evict()
	now := f.Uploads(topic)
	if len(old) < 4 || len(now) < len(old)+4 {
		c.T.Errorf("%d uploads wait for their grace, and there are %d", len(old), len(now))
	}
	for key := range old {
		if !now[key] {
			c.T.Errorf("%s was deleted before its grace was over", key)
		}
	}
	if n := f.Metric("tierfs_tombstones"); n < float64(len(old)) {
		c.T.Errorf("%v tombstones for %d uploads", n, len(old))
	}
	return old
}

// stray is what a broker keeps of a replica that was moved to others while it was down.
type stray struct {
	node    int             // index
	uploads map[string]bool // of the replica
}

// killMount kills a broker's tierfs with SIGKILL. The other brokers continue. A topic is moved off
// the broker while it is down, and moved back when it returns. After tierfs restarts, the grace
// period of the pending deletions is over.
func killMount(c *fixture.Cluster, f *fixture.Node, load *kafkaserver.Call, old map[string]bool) stray {
	c.Evict()
	evicted, left := f.Remote(), stray{c.ID(f) - 1, f.Uploads(f.VolumeKey() + "small-")}
	awaitBetweenRolls(f, "main-")
	f.Must(f.Daemon.Kill())
	f.AwaitHalt()
	f.Must(load.More(c.Ctx, 300))
	c.MustDo("reassign", "topic=small", c.Brokers(f))
	f.ReplaceSetting(fixture.LongGrace, fixture.ShortGrace)
	f.Must(f.Daemon.Start(c.Ctx))
	f.Must(f.Broker.Start(c.Ctx))
	c.MustDo("reassign", "topic=small", c.Brokers(nil))
	c.AwaitInSync()
	if dirs := f.Directories("small-", "-stray"); len(dirs) == 0 {
		c.T.Errorf("replicas that were moved away meanwhile: %v", dirs)
	}
	main := fixture.WithPrefix(evicted, "main-")
	fixture.Unchanged(c.T, main, fixture.Restrict(f.Remote(), main))
	f.Eventually("the objects go whose grace is over", func() (bool, error) {
		now := f.Uploads(f.VolumeKey())
		for key := range old {
			if now[key] {
				return false, nil
			}
		}
		return true, nil
	})
	return left
}

// awaitBetweenRolls waits until no partition of a topic has just rolled a 1 MiB segment or is about
// to. When the supervisor and the daemon die together, dirty pages are lost, as in a power cut.
// Kafka does not notice such a loss at the end of a segment that already has a successor.
func awaitBetweenRolls(f *fixture.Node, topic string) {
	f.T.Helper()
	f.Eventually("no segment is new or nearly full", func() (bool, error) {
		active := map[string]string{} // by directory
		sizes := f.Segments()
		for path := range fixture.WithPrefix(sizes, topic) {
			dir := filepath.Dir(path)
			active[dir] = max(active[dir], path)
		}
		for _, path := range active {
			if size := sizes[path].Size; size < 256<<10 || size > 768<<10 {
				return false, nil
			}
		}
		return len(active) > 0, nil
	})
}

// deleteTopic deletes a topic. Every volume deletes its own objects of the topic, and nothing else.
// A stray replica is not part of the topic, and its objects are deleted when its directory is
// removed.
func deleteTopic(c *fixture.Cluster, strays []stray) {
	f := c.Nodes[0]
	before := f.Objects("/main-")
	c.MustDo("delete", "topic=small")
	kept := map[string]bool{}
	for _, s := range strays {
		for key := range s.uploads {
			kept[key] = true
		}
	}
	f.Eventually("the topic's objects go", func() (bool, error) {
		left := 0
		for key := range f.Uploads("/small-") {
			if !kept[key] && !isLost(c, key) {
				left++
			}
		}
		return left == 0, nil
	})
	c.CheckExactStore()
	for _, s := range strays {
		f := c.Nodes[s.node]
		f.Must(f.Broker.Stop())
		for _, dir := range f.Directories("small-", "-stray") {
			f.Must(os.RemoveAll(filepath.Join(f.View(), dir)))
		}
		if left := f.Referenced().Live; len(s.uploads) == 0 || len(fixture.WithPrefix(left, "tierfs"+f.VolumeKey()+"small-")) > 0 {
			c.T.Errorf("of the %d stray uploads there are left %v", len(s.uploads), left)
		}
	}
	c.CheckExactStore()
	fixture.Unchanged(c.T, before, f.Objects("/main-"))
	for key, objects := range c.Lost {
		fixture.Unchanged(c.T, objects, f.Objects(key))
	}
}

// isLost says whether a key is of a volume whose disk is gone.
func isLost(c *fixture.Cluster, key string) bool {
	for volume := range c.Lost {
		if strings.Contains(key, volume) {
			return true
		}
	}
	return false
}
