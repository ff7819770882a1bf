package integration

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/kafka"
)

// restored destroys a broker, its tierfs and its disk under load, and restores the broker from the
// store into an empty directory. The broker replicates only the records that had not been uploaded.
// It is killed again as soon as it is in sync, and restarts without reading from the store.
func (c *cluster) restored(f *fixture, load *kafka.Call) {
	c.evict()
	volume, evicted := f.status().Volume, f.remote()
	if len(evicted) < 4 {
		c.t.Fatalf("evicted under load: %v", evicted)
	}
	f.must(f.Broker.Kill())
	f.must(f.Daemon.Kill())
	f.must(unix.Unmount(f.View(), unix.MNT_DETACH))
	f.must(load.More(c.ctx, 300))
	f.wipe()
	// Under load the volume may have uploaded a segment while it waited for another replica to
	// upload the one before.
	said := f.tierfs("restore", "--config", f.Daemon.Config(), "--volume", volume, "--take-ownership", "--gaps", "cut", f.BackingDir)
	c.t.Log(said)
	if before, _, _ := strings.Cut(said, "restored volume"); !strings.Contains(before, "only in-sync replica") {
		c.t.Error("it was not said before the restore what an only replica may cost")
	}

	f.must(f.Up(c.ctx))
	c.inSync()
	unchanged(c.t, evicted, restrict(f.remote(), evicted)) // the broker has not rewritten any of them
	f.must(f.Broker.Kill())
	before := f.fetched()
	f.must(f.Broker.Start(c.ctx))
	if n := f.fetched() - before; n > 0 {
		c.t.Errorf("a start after a kill read %v bytes from the store", n)
	}
	if !f.status().Owner {
		c.t.Error("the restored volume has no owner")
	}
}
