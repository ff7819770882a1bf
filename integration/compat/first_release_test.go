//go:build nightly

package compat

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestFirstReleaseRefusesShared checks that the first release refuses a volume with shared objects,
// and changes neither the backing directory nor the store.
func TestFirstReleaseRefusesShared(t *testing.T) {
	old, store := firstRelease(t), rig.FS(t.TempDir())
	p := fixture.NewPlain(t, store, "", "orders")
	p.Write("meta.properties", []byte("version=1\nnode.id=1\ncluster.id=c\n"))
	p.Mount()
	p.Evict()
	p.Stop()
	before, err := store.Objects("", "")
	p.Must(err)
	p.Daemon.SetBinary(old)
	p.Refused([]string{"--config", p.Daemon.Config()}, ".tierfs/volume")
	after, err := store.Objects("", "")
	p.Must(err)
	fixture.Unchanged(t, before, after)
	p.Daemon.SetBinary(fixture.Binary)
	p.Mount()
	for _, name := range p.SegmentsIn("orders") {
		p.VerifySegment(name)
	}
}

// TestMixedCluster runs one broker on the first release and two on this version. Each replica is
// correct before and after the old broker is upgraded, and that broker's volume continues without
// sharing.
func TestMixedCluster(t *testing.T) {
	old, store := firstRelease(t), rig.FS(t.TempDir())
	c := fixture.NewCluster(t, 3, rig.Options{Store: store, Settings: fixture.ClusterSettings, Broker: fixture.ClusterBroker})
	first := c.Nodes[0]
	first.Daemon.SetBinary(old)
	first.Must(c.Up(c.Ctx))
	c.MustDo("create", "topic=main", "partitions=2", "replication=3", "min=1000", "max=3000", "config.min.insync.replicas=2", "config.segment.bytes=1048576")
	for range 2 {
		c.AwaitInSync()
		if r := c.MustDo("produce", "topic=main", "records=5000", "batch=65536"); r.Int("failed") > 0 {
			t.Errorf("produced %v", r)
		}
		c.Verify(c.Nodes, "main")
		own, err := store.Objects(first.VolumeKey(), ".log")
		first.Must(err)
		shared, err := store.Objects("/_shared/", ".log")
		first.Must(err)
		if n := len(first.Remote()); n < 4 || len(own) != n || len(shared) != n {
			t.Errorf("of %d segments one volume has %d for itself, and the others have %d together", n, len(own), len(shared))
		}
		first.Must(first.Broker.Stop())
		first.Must(first.Daemon.Stop())
		first.Daemon.SetBinary(fixture.Binary)
		first.Must(first.Daemon.Start(c.Ctx))
		first.Must(first.Broker.Start(c.Ctx))
	}
	if output := first.Tierfs("status", first.View()); strings.Contains(output, "group ") {
		t.Errorf("a volume that the first release made shares by itself: %s", output)
	}
}
