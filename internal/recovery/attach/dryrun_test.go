package attach

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// The target still has the topic orders, whose name the operator wants to free.
func TestDryRunOfTakenName(t *testing.T) {
	keepDeleted := func(s *lostCluster, d time.Duration) {
		must(0, clusterstate.WriteLease(t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, catalogtest.Cluster, &clusterstate.Lease{Volume: "a", KeepDeleted: d}))
	}
	for name, test := range map[string]struct {
		change func(*lostCluster, *fakeCluster)
		want   []string
	}{
		"no other obstacle": {func(*lostCluster, *fakeCluster) {}, []string{"1 refusals", "{orders true the store has its last record", "!incomplete", "!active"}},
		"all refusals": {func(s *lostCluster, c *fakeCluster) {
			loseSegment(s, c)
			s.state.Topics[0].Effective[retentionBytes] = "0"
			c.policy = func(*attachplan.Topic) error { return errors.New("POLICY_VIOLATION") }
			c.noACLs = true
		}, []string{"4 refusals", "offsets 10 to 19 are missing", "with retention.bytes=0", "POLICY_VIOLATION", "has no authorizer", "{orders false"}},
		"a refused setting": {func(_ *lostCluster, c *fakeCluster) { c.unknown = "segment.bytes" }, []string{"1 refusals", "incomplete: orders: segment.bytes=2000000"}},
		"later records":     {func(_ *lostCluster, c *fakeCluster) { c.load(Partition{"orders", 1}, 11).End = 21 }, []string{"{orders false", "orders-1 has offsets 20 to 20"}},
		"unknown ends":      {func(_ *lostCluster, c *fakeCluster) { clear(c.topics["orders"].logs) }, []string{"{orders false", "are unknown"}},
		"another topic":     {func(_ *lostCluster, c *fakeCluster) { c.topicIDs["orders"] = otherID }, []string{"{orders false it is another topic"}},
		"nothing is kept":   {func(s *lostCluster, _ *fakeCluster) { keepDeleted(s, 0) }, []string{"{orders false", "keep_deleted is 0"}},
		"a running group":   {func(_ *lostCluster, c *fakeCluster) { c.members["billing"] = true }, []string{`active members: "billing"`}},
		"a missing mount":   {func(_ *lostCluster, c *fakeCluster) { c.brokers = append(c.brokers, Broker{Node: 99}) }, []string{"no running mount of broker 99"}},
	} {
		t.Run(name, func(t *testing.T) {
			s, c := newLostCluster(t), newCluster(t, 1, 1)
			keepDeleted(s, time.Hour)
			c.topicIDs = map[string]string{"orders": ordersID}
			c.addTopic("orders", nil, []int32{11}, []int32{11}, []int32{11})
			for number, end := range []int64{30, 20, 0} {
				c.load(Partition{"orders", int32(number)}, 11).End = end
			}
			test.change(s, c)
			o := s.options(t)
			o.Topics = []string{"orders"}
			p := must(Preview(t.Context(), c.target(), nil, o))
			got := fmt.Sprintln(describe(p, nil), len(p.LeftOut), "refusals", p.Existing, p.Warnings)
			checkLines(t, got, append(test.want, "has a topic of this name", "!topic orders "))
			if len(c.topics) != 1 {
				t.Errorf("the cluster has the topics %v", c.topics)
			}
		})
	}
}
