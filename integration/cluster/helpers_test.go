//go:build system

package cluster

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
)

// restoreUnderLoad destroys a broker, its tierfs and its disk under load, and restores the broker
// from the store into an empty directory. The broker replicates only the records that had not been
// uploaded. It is killed again as soon as it is in sync, and restarts without reading from the
// store.
func restoreUnderLoad(c *fixture.Cluster, f *fixture.Node, load *kafkaserver.Call) {
	c.Evict()
	volume, evicted := f.Status().Volume, f.Remote()
	if len(evicted) < 4 {
		c.T.Fatalf("evicted under load: %v", evicted)
	}
	f.Must(f.Broker.Kill())
	f.Must(f.Daemon.Kill())
	f.Must(unix.Unmount(f.View(), unix.MNT_DETACH))
	f.Must(load.More(c.Ctx, 300))
	f.Wipe()
	// Under load the volume may have uploaded a segment while it waited for another replica to
	// upload the one before.
	output := f.Tierfs("restore", "--config", f.Daemon.Config(), "--volume", volume, "--take-ownership", "--gaps", "cut", f.BackingDir)
	c.T.Log(output)
	if before, _, _ := strings.Cut(output, "restored volume"); !strings.Contains(before, "only in-sync replica") {
		c.T.Error("it was not said before the restore what an only replica may cost")
	}

	f.Must(f.Up(c.Ctx))
	c.AwaitInSync()
	fixture.Unchanged(c.T, evicted, fixture.Restrict(f.Remote(), evicted)) // the broker has not rewritten any of them
	f.Must(f.Broker.Kill())
	before := f.Fetched()
	f.Must(f.Broker.Start(c.Ctx))
	if n := f.Fetched() - before; n > 0 {
		c.T.Errorf("a start after a kill read %v bytes from the store", n)
	}
	if !f.Status().Owner {
		c.T.Error("the restored volume has no owner")
	}
}

// underLoad runs a stage while records are produced. The brokers may reject at most refused
// records.
func underLoad(c *fixture.Cluster, refused int64, stage func(load *kafkaserver.Call)) {
	c.T.Helper()
	load := c.Nodes[0].Go("produce", "topic=main", "rate=200", "linger=100", "timeout=180000")
	stage(load)
	r, err := load.Stop(c.Ctx)
	c.Nodes[0].Must(err)
	c.T.Logf("produced %v", r)
	if r.Int("failed") > refused {
		c.T.Errorf("records failed: %v", r)
	}
}
