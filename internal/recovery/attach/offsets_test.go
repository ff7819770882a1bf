package attach

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// point returns a recovery point of some minutes ago. The group billing has the given offset in
// orders-1, and has written its results to users-0 up to the given end.
func (s *lostCluster) point(minutes int, offset, results int64) *clusterstate.Point {
	at := time.Now().Add(-time.Duration(minutes) * time.Minute)
	return &clusterstate.Point{
		State: &clusterstate.State{
			Cluster: catalogtest.Cluster, Captured: at, Topics: slices.Clone(s.state.Topics),
			Groups: []clusterstate.Group{
				{Name: "billing", Offsets: []clusterstate.Offset{{TopicID: ordersID, Offset: 2}, {TopicID: ordersID, Partition: 1, Offset: offset}}},
				{Name: "deleted", Offsets: []clusterstate.Offset{{TopicID: ordersID, Offset: 6}}},
				{Name: "mail", Offsets: []clusterstate.Offset{{TopicID: usersID, Offset: 3}}},
			},
		},
		Ended: at,
		Logs:  map[string][]clusterstate.Log{ordersID: {{End: 7}, {End: offset}, {}}, usersID: {{End: results}}},
	}
}

func (s *lostCluster) putPoints(points ...*clusterstate.Point) {
	for _, p := range points {
		must(0, clusterstate.WritePoint(context.Background(), bucket.Plain(s.Bucket), catalogtest.Prefix, "a", p))
	}
}

// addUntiered adds a topic that has records at each point, and none in the store.
func addUntiered(s *lostCluster, points []*clusterstate.Point) {
	topic := clusterstate.Topic{Name: "untiered", ID: otherID, Partitions: 1, Replicas: 1, Effective: s.state.Topics[0].Effective}
	s.state.Topics = append(s.state.Topics, topic)
	for _, p := range points {
		p.State.Topics = append(p.State.Topics, topic)
		p.Logs[otherID] = []clusterstate.Log{{End: 5}}
	}
}

// deleteUsersAfterFirst deletes the topic users between the first two points.
func deleteUsersAfterFirst(s *lostCluster, p []*clusterstate.Point) {
	s.state.Topics[1].Deleted = p[1].Ended
	p[1].State.Topics = p[1].State.Topics[:1]
	p[2].State.Topics = p[2].State.Topics[:1]
}

// The store has users-0 up to offset 10. The three points need it up to 5, 10 and 11.
func TestChoiceOfThePoint(t *testing.T) {
	const noPoint = "no recovery point is complete"
	interrupted := Options{
		Selection: Selection{Topics: []string{"orders"}},
		attached:  []*attachplan.Topic{{Name: "users", SourceName: "users", SourceID: usersID, Partitions: []attachplan.Partition{{End: 10}}}},
	}
	for _, test := range []struct {
		name    string
		change  func(s *lostCluster, points []*clusterstate.Point)
		options Options
		want    []string // a leading ! negates
	}{
		{name: "the newest complete one", want: []string{
			"billing orders-1 at 12\n", "mail users-0 at 3\n", "!group deleted", "orders-1 0-20 of 26", "!" + noPoint,
			"users-0 holds the recovery point back: its log ends at offset 10, and the next point needs 11",
		}},
		{name: "other topics do not count", options: Options{Selection: Selection{Topics: []string{"orders"}}}, want: []string{"orders-1 at 18\n", "!holds", "!older than", "!may skip"}},
		{name: "topic of an interrupted run", want: []string{"orders-1 at 12\n"}, options: interrupted},
		{name: "partition created later", change: func(_ *lostCluster, p []*clusterstate.Point) { p[2].Logs[usersID] = nil }, want: []string{"orders-1 at 18\n"}},
		{name: "empty log", change: func(_ *lostCluster, p []*clusterstate.Point) { p[2].Logs[usersID][0].Start = 11 }, want: []string{"orders-1 at 18\n"}},
		{name: "unknown end", change: func(_ *lostCluster, p []*clusterstate.Point) { p[1].Logs[ordersID][2].End = clusterstate.UnknownEnd },
			want: []string{"orders-1 at 6\n", "orders-2 holds the recovery point back: its end offset could not be read"}},
		{name: "unread topic", change: func(_ *lostCluster, p []*clusterstate.Point) { delete(p[1].Logs, usersID) }, want: []string{"orders-1 at 6\n"}},
		{name: "topic that the point lacks", change: func(_ *lostCluster, p []*clusterstate.Point) { p[2].State.Topics = p[2].State.Topics[:1] },
			want: []string{"orders-1 at 18\n", "mail users-0 at 0\n", `group "mail" had no offset`, "incomplete: users: the recovery point does not have this topic"}},
		{name: "topic that the writer could not describe", change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[2].State.Topics = p[2].State.Topics[:1]
			p[2].State.Failures = []clusterstate.Failure{{Part: clusterstate.PartTopics}}
		}, want: []string{"orders-1 at 12\n", "users-0 holds the recovery point back: its end offset could not be read"}},
		{name: "topic outside the backup", options: Options{AcceptLoss: true}, change: addUntiered,
			want: []string{"topic untiered", "orders-1 at 12\n", "chosen without regard to untiered,"}},
		{name: "left out and outside the backup", change: addUntiered, want: []string{"left out untiered", "orders-1 at 12\n", "chosen without regard to untiered,"}},
		{name: "left out", change: func(s *lostCluster, _ []*clusterstate.Point) {
			s.state.Topics[1].Partitions = 2
			s.brokers[0].Logs["users-0"].Tail(9, 10)
			s.brokers[0].Backup()
		},
			want: []string{"left out users", "orders-1 at 12\n", "users-0 holds", "!may skip"}},
		{name: "left out and never complete", change: func(s *lostCluster, p []*clusterstate.Point) {
			s.state.Topics[1].Partitions = 2
			p[0].Logs[usersID][0].End = 11
			p[1].Logs[usersID][0].End = 11
		}, want: []string{"left out users", "orders-1 at 18\n", "chosen without regard to users,"}},
		{name: "stale point", options: Options{Selection: Selection{Topics: []string{"orders"}}}, change: func(_ *lostCluster, points []*clusterstate.Point) {
			for _, p := range points {
				p.Ended = p.Ended.Add(-time.Hour)
				p.State.Captured = p.Ended
			}
		}, want: []string{"the recovery point is 1h10m0s older than the saved state", "!holds"}},
		{name: "point with a missing key", change: func(s *lostCluster, _ []*clusterstate.Point) {
			encrypted := bucket.New(s.Bucket, codec.StaticKeys{must(codec.NewKey())})
			must(0, clusterstate.WritePoint(context.Background(), encrypted, catalogtest.Prefix, "a", s.point(5, 19, 10)))
		}, want: []string{"orders-1 at 12\n", "a recovery point cannot be used", "encryption key"}},
		{name: "unclean election that the store has missed", change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[1].Logs[usersID][0] = clusterstate.Log{End: 8, Epoch: 1}
		}, want: []string{"orders-1 at 6\n", "an unclean leader election"}},
		{name: "idle since a clean election", change: func(_ *lostCluster, p []*clusterstate.Point) { p[1].Logs[usersID][0].Epoch = 1 },
			want: []string{"orders-1 at 12\n", "!unclean"}},
		{name: "unclean election in a topic of an interrupted run", options: interrupted, change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[1].Logs[usersID][0] = clusterstate.Log{End: 8, Epoch: 1}
		}, want: []string{"orders-1 at 6\n", "an unclean leader election"}},
		{name: "deleted topic of an interrupted run", options: interrupted, change: deleteUsersAfterFirst, want: []string{"orders-1 at 6\n", "its topic was deleted"}},
		{name: "only deleted topics", options: Options{Selection: Selection{Topics: []string{"users"}}}, change: deleteUsersAfterFirst,
			want: []string{"mail users-0 at 3\n", "!holds", "!older than"}},
		{name: "group moved back", change: func(s *lostCluster, _ []*clusterstate.Point) { s.state.Groups[0].Offsets[1].Offset = 1 },
			want: []string{"orders-1 at 1\n", `may skip records unless they are moved back again: "billing"`}},
		{name: "unclean election", change: func(s *lostCluster, _ []*clusterstate.Point) {
			for _, r := range s.brokers {
				r.Logs["users-0"].Epochs = [][2]uint64{{0, 0}, {1, 8}}
			}
		}, want: []string{"orders-1 at 6\n", "an unclean leader election"}},
		{name: "deleted topic", options: Options{Selection: Selection{Topics: []string{"orders", "users"}}}, change: deleteUsersAfterFirst,
			want: []string{"orders-1 at 6\n", "users-0 holds the recovery point back: its topic was deleted"}},
		{name: "another cluster with the same id", change: func(_ *lostCluster, p []*clusterstate.Point) { p[2].State.Topics = []clusterstate.Topic{{ID: otherID}} },
			want: []string{"orders-1 at 12\n", "!holds"}},
		{name: "until", options: Options{Selection: Selection{Topics: []string{"orders"}, Until: segmenttest.Time(7)}}, change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[2].Logs[ordersID][0].End = 9
		}, want: []string{"orders-0 holds the recovery point back: its log ends at offset 8"}},
		{name: "damaged point", change: func(s *lostCluster, _ []*clusterstate.Point) {
			s.Object(bucket.PointDir(catalogtest.Prefix, catalogtest.Cluster)+"/29990101T000000.000Z-0000000000000000-0000000000000000", []byte("x"), nil)
		}, want: []string{"orders-1 at 12\n", "a recovery point cannot be used", "!incomplete"}},
		{name: "none is complete", change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[0].Logs[usersID][0].End = clusterstate.UnknownEnd
			p[1].Logs[usersID][0].End = clusterstate.UnknownEnd
		}, want: []string{"orders-1 at 20\n", "mail users-0 at 4\n", noPoint, "users-0 holds", "incomplete: the groups' offsets may be ahead"}},
		{name: "more than the announced loss", change: func(_ *lostCluster, p []*clusterstate.Point) { p[1].Logs[usersID][0].End = 11 },
			want: []string{"left out users: users-0: the store ends at offset 10, but Kafka had committed up to 11"}},
		{name: "no groups", options: Options{SkipGroups: true}, want: []string{"!from the recovery point", "!no recovery point"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newLostCluster(t)
			s.state.Interval = 210 * time.Second // the announced loss is 15 minutes
			points := []*clusterstate.Point{s.point(30, 6, 5), s.point(20, 12, 10), s.point(10, 18, 11)}
			if test.change != nil {
				test.change(s, points)
			}
			s.putPoints(points...)
			test.options.Source = s.options(t).Source
			test.options.SplitTransactions = true
			proposal := must(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, test.options))
			checkLines(t, describe(proposal, nil)+strings.Join(PointNotes(proposal.Plan), "\n"), test.want)
		})
	}
}

func TestReportOfTheOffsets(t *testing.T) {
	for _, hasPoint := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newLostCluster(t)
			var captured time.Time
			note := "may skip records"
			if hasPoint {
				p := s.point(20, 12, 10)
				s.putPoints(p, s.point(10, 18, 11))
				captured = p.State.Captured
				note = "users-0 holds"
			}
			r := must(newCluster(t, 1, 1).run(t.Context(), s.options(t)))
			skipped := []Skip{{Group: "billing", Topic: "orders", From: 2, To: 5}}
			if !r.Complete || !r.RecoveryPoint.Captured.Equal(captured) || !slices.Equal(r.Skipped, skipped) || !strings.Contains(strings.Join(r.Notes, ""), note) {
				t.Errorf("got %+v", r)
			}
		})
	}
}
