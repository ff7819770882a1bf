package integration

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestRealignReplica follows docs/sharing.md. One broker has rolled a partition with another
// segment size, and every broker reports that replica. After it has been seeded again, it has the
// others' segments and rolls new ones at the same offsets, and the store keeps one copy.
func TestRealignReplica(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, rig.Options{Store: fsStore(t), Settings: clusterSettings + described + "interval = \"1 s\"\n", Broker: clusterBroker})
	first, outlier := c.nodes[0], c.nodes[2]
	for i, f := range c.nodes {
		properties := maps.Clone(clusterBroker)
		properties["log.segment.bytes"] = []string{"2097152", "2097152", "1048576"}[i]
		f.must(f.Broker.Configure(properties))
	}
	first.must(c.Up(c.ctx))
	for _, f := range append(slices.Clone(c.nodes), first) { // a new daemon finds its peers at once
		f.tierfs("upgrade", f.View())
	}
	produce := func(records int) {
		c.do("produce", "topic=main", fmt.Sprint("records=", records), "batch=65536")
		c.inSync()
		c.evict()
	}
	c.do("create", "topic=main", "brokers=1,2,3", "min=1000", "max=3000", "config.file.delete.delay.ms=1000")
	produce(5000)
	name := outlier.status().Volume
	for _, f := range c.nodes {
		f.eventuallyAfter(time.Minute, "the status names the replica that differs", func() (bool, error) {
			s, err := f.sharing()
			return s.warns() && s.Shared.Diverged[0].Volume == name && f.metric("tierfs_sharing_ratio") > 1.5, err
		})
	}
	t.Log(first.tierfs("status", first.View()))

	c.do("alter", "topic=main", "config.segment.bytes=2097152")
	c.do("reassign", "topic=main", "brokers=1,2")
	outlier.eventually("the directory is gone", func() (bool, error) { return len(outlier.directories("main-", "")) == 0, nil })
	plan := filepath.Join(t.TempDir(), "back.json")
	first.must(os.WriteFile(plan, []byte(`{"version":1,"partitions":[{"topic":"main","partition":0,"replicas":[1,2,3]}]}`), 0o600))
	t.Log(outlier.tierfs("plant", "--reassignment", plan, outlier.View()))
	c.do("reassign", "topic=main", "brokers=1,2,3")
	c.inSync()
	produce(3000)

	if got, want := outlier.segmentNames("main-0"), first.segmentNames("main-0"); !slices.Equal(got, want) {
		t.Fatalf("the realigned replica has the segments %q, the first %q", got, want)
	}
	for _, f := range c.nodes {
		f.eventuallyAfter(time.Minute, "the store keeps one copy", func() (bool, error) {
			s, err := f.sharing()
			return !s.warns() && f.metric("tierfs_sharing_ratio") == 1, err
		})
	}
	c.do("lead", "topic=main", "broker=3")
	if n := c.do("consume", "topic=main", "from=start").Int("records"); n != 8000 {
		t.Errorf("the realigned replica serves %d records", n)
	}
}

// sharingStatus is the part of `tierfs status --json` that describes diverged replicas.
type sharingStatus struct {
	Problems []struct{ Code string }
	Shared   struct{ Diverged []struct{ Volume string } }
}

func (s sharingStatus) warns() bool {
	return slices.Contains(s.Problems, struct{ Code string }{"replicas-diverged"})
}

func (f *fixture) sharing() (s sharingStatus, err error) {
	err = json.Unmarshal([]byte(f.tierfs("status", "--json", f.View())), &s)
	return s, err
}

// segmentNames returns the names of a partition's segments in ascending order.
func (f *fixture) segmentNames(partition string) []string {
	f.t.Helper()
	names, err := filepath.Glob(filepath.Join(f.View(), partition, "*.log"))
	f.must(err)
	for i := range names {
		names[i] = filepath.Base(names[i])
	}
	return names
}
