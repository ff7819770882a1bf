package attach

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// restoredCluster is the source cluster after a restore of its brokers.
type restoredCluster struct {
	*fakeCluster
	ends map[string]int64 // by partition
}

func (c restoredCluster) Describe(ctx context.Context, topics []string) (*Cluster, error) {
	cluster, err := c.fakeCluster.Describe(ctx, topics)
	cluster.ID = catalogtest.Cluster
	return cluster, err
}

func (c restoredCluster) Offsets(_ context.Context, _ int32, partitions []Partition) (map[Partition]Offsets, error) {
	all := map[Partition]Offsets{}
	for _, p := range partitions {
		all[p] = Offsets{End: c.ends[p.String()]}
	}
	return all, nil
}

// The points before the loss need users-0 up to 5 and 11. A later one is of the restored cluster.
func TestRestoreGroups(t *testing.T) {
	beforeRestore := time.Now().Add(-150 * time.Second)
	const all = "billing:map[orders-0:2 orders-1:18 orders-2:0] deleted:map[orders-0:6 orders-1:0 orders-2:0] mail:map[users-0:3]"
	commitFirst := func(c restoredCluster, p []*clusterstate.Point) {
		c.groups["mail"] = map[Partition]int64{{"users", 0}: 11}
		p[2].State.Groups = []clusterstate.Group{{Name: "mail", Offsets: []clusterstate.Offset{{TopicID: usersID, Offset: 11}}}}
	}
	for _, test := range []struct {
		name   string
		change func(restoredCluster, []*clusterstate.Point)
		wanted SavedGroups
		want   []string // a leading ! negates
	}{
		{name: "without a time", want: []string{all, "complete true"}},
		{name: "with a time", wanted: SavedGroups{At: beforeRestore}, want: []string{all, "complete true"}},
		{name: "a time after the restore", wanted: SavedGroups{At: time.Now()}, want: []string{"has no offsets", "offsets map[]"}},
		{name: "results are lost", change: func(c restoredCluster, _ []*clusterstate.Point) { c.ends["users-0"] = 10 },
			wanted: SavedGroups{Topics: []string{"orders"}}, want: []string{"orders-1:12", "!mail", "users-0 holds the recovery point back", "complete true"}},
		{name: "no point is complete", change: func(c restoredCluster, _ []*clusterstate.Point) { c.ends["users-0"] = 1 },
			want: []string{"mail:map[users-0:1]", "may be ahead of the results in users-0", "complete false"}},
		{name: "a share group", change: func(_ restoredCluster, p []*clusterstate.Point) {
			p[1].State.Groups, p[1].State.ShareGroups = nil, p[1].State.Groups
		}, want: []string{all, "complete true"}},
		{name: "one group", wanted: SavedGroups{Groups: []string{"mail"}}, want: []string{"offsets map[mail:map[users-0:3]]"}},
		{name: "an unknown group", wanted: SavedGroups{Groups: []string{"mail", "male"}}, want: []string{`no offsets of --group "male"`, "offsets map[]"}},
		{name: "a recreated topic", change: func(c restoredCluster, _ []*clusterstate.Point) { c.topicIDs["users"] = otherID },
			want: []string{"orders-1:18", "!mail", "the offsets in users are not applied", "complete false"}},
		{name: "a consumer came first", change: commitFirst, want: []string{"nothing was changed", "!billing"}},
		{name: "a consumer came first, with a time", change: commitFirst, wanted: SavedGroups{At: beforeRestore},
			want: []string{"orders-1:18", "mail:map[users-0:11]", "may have skipped records", "complete false"}},
		{name: "another cluster", wanted: SavedGroups{Cluster: "X"}, want: []string{"not to X", "offsets map[]"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newLostCluster(t)
			c := restoredCluster{newCluster(t, 1), map[string]int64{"orders-0": 30, "orders-1": 20, "users-0": 11}}
			c.addTopic("orders", nil, []int32{11}, []int32{11}, []int32{11})
			c.addTopic("users", nil, []int32{11})
			c.topicIDs = map[string]string{"orders": ordersID, "users": usersID}
			points := []*clusterstate.Point{s.point(4, 12, 5), s.point(3, 18, 11), s.point(1, 0, 0)}
			points[2].State.Groups = nil
			if test.change != nil {
				test.change(c, points)
			}
			s.putPoints(points...)

			store := catalog.Options{Store: bucket.Plain(s.Bucket), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
			report, err := RestoreGroups(t.Context(), c, store, test.wanted)
			got := fmt.Sprintln("offsets", c.groups, err)
			if err == nil {
				got += fmt.Sprintln("complete", report.Complete, report.Problems, report.Notes, report.Groups)
			}
			checkLines(t, got, test.want)
		})
	}
}
