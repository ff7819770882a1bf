package attach

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
)

// addStaging adds a cluster with the same id and a topic orders, which has written points some minutes ago.
func (s *lostCluster) addStaging(t *testing.T, minutes ...int) {
	r := s.Replica("staging", 5, 0)
	r.Private, r.Topic = true, otherID
	r.Log("orders-0").Upload(0, 3).Snapshot = catalogtest.EmptySnapshot()
	r.PutManifests()

	orders := clusterstate.Topic{Name: "orders", ID: otherID, Partitions: 1, Replicas: 1, Effective: s.state.Topics[0].Effective}
	groups := []clusterstate.Group{{Name: "tester", Offsets: []clusterstate.Offset{{TopicID: otherID, Offset: 1}}}}
	for _, ago := range minutes {
		at := time.Now().Add(-time.Duration(ago) * time.Minute)
		state := &clusterstate.State{Cluster: catalogtest.Cluster, Directory: "staging", Captured: at, Topics: []clusterstate.Topic{orders}, Groups: groups}
		point := &clusterstate.Point{State: state, Ended: at, Logs: map[string][]clusterstate.Log{otherID: {{End: 3}}}, Bootstrap: "staging:9092"}
		must(0, clusterstate.WritePoint(t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, "staging", point))
		must(0, clusterstate.Write(t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, "staging", state))
	}
}

// Production has points of 30, 20 and 19 minutes ago.
func TestTwoClustersWithOneID(t *testing.T) {
	refused := []string{"error: ", "cluster-id-shared", "orders=" + ordersID, "orders=" + otherID + " (on staging:9092)", "--topic-id"}
	production := []string{"topic orders " + ordersID, "users-0 0-", "group billing", "!tester", "!left out", "!earlier"}
	concurrent := []int{28, 18, 1}
	withID := func(o Options, id string) Options {
		o.TopicIDs = map[string]string{"orders": id}
		return o
	}
	for _, test := range []struct {
		name    string
		staging []int
		removed bool // staging's volume
		options Options
		want    []string
	}{
		{name: "all topics", staging: concurrent, want: refused},
		{name: "by name", staging: concurrent, options: Options{Selection: Selection{Topics: []string{"orders"}}}, want: refused},
		{name: "at a time", staging: concurrent, options: at(25), want: refused},
		{name: "staging ended first", staging: []int{28, 25}, want: refused},
		{name: "production's id", staging: concurrent, options: withID(Options{}, ordersID), want: production},
		{name: "production's id at a time", staging: concurrent, options: withID(at(25), ordersID), want: production},
		{name: "staging's id", staging: concurrent, options: withID(Options{}, otherID),
			want: []string{"topic orders " + otherID, "group tester", "!users", "!billing", "!acl "}},
		{name: "only production has the topic", staging: concurrent, options: at(25, "users"), want: []string{"users-0 0-5", "mail users-0 at 3"}},
		{name: "staging was removed", staging: concurrent, removed: true, options: at(25), want: production},
		{name: "a successor", staging: []int{18, 1}, want: []string{"topic orders " + otherID, "an earlier cluster with the same id also had"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newLostCluster(t)
			s.state.Directory, s.state.Captured = "production", time.Now().Add(-19*time.Minute)
			s.putPoints(s.point(30, 6, 5), s.point(20, 12, 10), s.point(19, 12, 10))
			s.addStaging(t, test.staging...)
			if test.removed {
				for _, o := range must(s.List(t.Context(), catalogtest.Prefix+"/staging/", "", objstore.ListOptions{})).Objects {
					must(0, s.Delete(t.Context(), o.Key))
				}
			}

			test.options.Source = s.options(t).Source
			test.options.SplitTransactions = true
			checkLines(t, describe(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, test.options)), test.want)
		})
	}
}
