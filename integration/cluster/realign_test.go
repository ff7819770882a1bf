//go:build nightly

package cluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestRealignReplica follows docs/reference/sharing.md. One broker has rolled a partition with another
// segment size, and every broker reports that replica. After it has been seeded again, it has the
// others' segments and rolls new ones at the same offsets, and the store keeps one copy.
func TestRealignReplica(t *testing.T) {
	t.Parallel()
	c := fixture.NewCluster(t, 3, rig.Options{Store: fixture.FSStore(t), Settings: fixture.ClusterSettings + fixture.PromptManifests + "interval = \"1 s\"\n", Broker: fixture.ClusterBroker})
	first, outlier := c.Nodes[0], c.Nodes[2]
	for i, f := range c.Nodes {
		properties := maps.Clone(fixture.ClusterBroker)
		properties["log.segment.bytes"] = []string{"2097152", "2097152", "1048576"}[i]
		f.Must(f.Broker.Configure(properties))
	}
	first.Must(c.Up(c.Ctx))
	for _, f := range append(slices.Clone(c.Nodes), first) { // a new daemon finds its peers at once
		f.Tierfs("upgrade", f.View())
	}
	produce := func(records int) {
		c.MustDo("produce", "topic=main", fmt.Sprint("records=", records), "batch=65536")
		c.AwaitInSync()
		c.Evict()
	}
	c.MustDo("create", "topic=main", "brokers=1,2,3", "min=1000", "max=3000", "config.file.delete.delay.ms=1000")
	produce(5000)
	name := outlier.Status().Volume
	for _, f := range c.Nodes {
		f.EventuallyAfter(time.Minute, "the status names the replica that differs", func() (bool, error) {
			s, err := sharingOf(f)
			return s.warns() && s.Shared.Diverged[0].Volume == name && f.Metric("tierfs_sharing_ratio") > 1.5, err
		})
	}
	t.Log(first.Tierfs("status", first.View()))

	c.MustDo("alter", "topic=main", "config.segment.bytes=2097152")
	c.MustDo("reassign", "topic=main", "brokers=1,2")
	outlier.Eventually("the directory is gone", func() (bool, error) { return len(outlier.Directories("main-", "")) == 0, nil })
	plan := filepath.Join(t.TempDir(), "back.json")
	first.Must(os.WriteFile(plan, []byte(`{"version":1,"partitions":[{"topic":"main","partition":0,"replicas":[1,2,3]}]}`), 0o600))
	t.Log(outlier.Tierfs("plant", "--reassignment", plan, outlier.View()))
	c.MustDo("reassign", "topic=main", "brokers=1,2,3")
	c.AwaitInSync()
	produce(3000)

	if got, want := segmentNames(outlier, "main-0"), segmentNames(first, "main-0"); !slices.Equal(got, want) {
		t.Fatalf("the realigned replica has the segments %q, the first %q", got, want)
	}
	for _, f := range c.Nodes {
		f.EventuallyAfter(time.Minute, "the store keeps one copy", func() (bool, error) {
			s, err := sharingOf(f)
			return !s.warns() && f.Metric("tierfs_sharing_ratio") == 1, err
		})
	}
	c.MustDo("lead", "topic=main", "broker=3")
	if n := c.MustDo("consume", "topic=main", "from=start").Int("records"); n != 8000 {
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

func sharingOf(f *fixture.Node) (s sharingStatus, err error) {
	err = json.Unmarshal([]byte(f.Tierfs("status", "--json", f.View())), &s)
	return s, err
}

// segmentNames returns the names of a partition's segments in ascending order.
func segmentNames(f *fixture.Node, partition string) []string {
	f.T.Helper()
	names, err := filepath.Glob(filepath.Join(f.View(), partition, "*.log"))
	f.Must(err)
	for i := range names {
		names[i] = filepath.Base(names[i])
	}
	return names
}
