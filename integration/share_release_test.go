package integration

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// release is the commit of the first release, which does not support shared objects.
const release = "587c6bc"

// firstRelease builds the first release from the project's history. That takes a minute, so only
// the long form of the tests does it.
func firstRelease(t *testing.T) string {
	t.Helper()
	if !soak() {
		t.Skip("it needs the first release, which the long form of the tests builds")
	}
	return binaryOfCommit(t, release)
}

// binaryOfCommit returns tierfs as it was at a commit.
func binaryOfCommit(t *testing.T, commit string) string {
	t.Helper()
	return binaryOf(t, binaries.Commit(commit))
}

// binaryOf returns the path of a variant of tierfs, which other tests share.
func binaryOf(t *testing.T, v binaries.Variant) string {
	t.Helper()
	path, err := built.Get(t.Context(), v)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// TestFirstReleaseRefusesShared checks that the first release refuses a volume with shared objects,
// and changes neither the backing directory nor the store.
func TestFirstReleaseRefusesShared(t *testing.T) {
	old, store := firstRelease(t), rig.FS(t.TempDir())
	p := newPlain(t, store, "", "orders")
	p.write("meta.properties", []byte("version=1\nnode.id=1\ncluster.id=c\n"))
	p.mount()
	p.evict()
	p.stop()
	before, err := store.Objects("", "")
	p.must(err)
	p.daemon.SetBinary(old)
	p.refused([]string{"--config", p.daemon.Config()}, ".tierfs/volume")
	after, err := store.Objects("", "")
	p.must(err)
	unchanged(t, before, after)
	p.daemon.SetBinary(binary)
	p.mount()
	for _, name := range p.segmentsIn("orders") {
		p.whole(name)
	}
}

// TestMixedCluster runs one broker on the first release and two on this version. Each replica is
// correct before and after the old broker is upgraded, and that broker's volume continues without
// sharing.
func TestMixedCluster(t *testing.T) {
	old, store := firstRelease(t), rig.FS(t.TempDir())
	c := newCluster(t, 3, rig.Options{Store: store, Settings: clusterSettings, Broker: clusterBroker})
	first := c.nodes[0]
	first.Daemon.SetBinary(old)
	first.must(c.Up(c.ctx))
	c.do("create", "topic=main", "partitions=2", "replication=3", "min=1000", "max=3000", "config.min.insync.replicas=2", "config.segment.bytes=1048576")
	for range 2 {
		c.inSync()
		if r := c.do("produce", "topic=main", "records=5000", "batch=65536"); r.Int("failed") > 0 {
			t.Errorf("produced %v", r)
		}
		c.verify(c.nodes, "main")
		own, err := store.Objects(first.volume(), ".log")
		first.must(err)
		shared, err := store.Objects("/_shared/", ".log")
		first.must(err)
		if n := len(first.remote()); n < 4 || len(own) != n || len(shared) != n {
			t.Errorf("of %d segments one volume has %d for itself, and the others have %d together", n, len(own), len(shared))
		}
		first.must(first.Broker.Stop())
		first.must(first.Daemon.Stop())
		first.Daemon.SetBinary(binary)
		first.must(first.Daemon.Start(c.ctx))
		first.must(first.Broker.Start(c.ctx))
	}
	if said := first.tierfs("status", first.View()); strings.Contains(said, "group ") {
		t.Errorf("a volume that the first release made shares by itself: %s", said)
	}
}
