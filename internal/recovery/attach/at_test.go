package attach

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// at returns the options for --at with a time of some minutes ago.
func at(minutes int, topics ...string) Options {
	return Options{Selection: Selection{At: time.Now().Add(-time.Duration(minutes) * time.Minute), AtText: "TIME", Topics: topics}}
}

func accepting(o Options) Options {
	o.AcceptLoss = true
	return o
}

// threePoints returns the points of 30, 20 and 10 minutes ago. They need users-0 up to the offsets 5,
// 10 and 11, and the store has it up to 10. The announced loss is 15 minutes.
func (s *lostCluster) threePoints() []*clusterstate.Point {
	points := []*clusterstate.Point{s.point(30, 6, 5), s.point(20, 12, 10), s.point(10, 16, 11)}
	for _, p := range points {
		p.State.Interval = 210 * time.Second
	}
	return points
}

// expireOrders moves the start of orders-0 to offset 20, and deletes the upload of some of its segments.
func expireOrders(segments ...int) func(*lostCluster, []*clusterstate.Point) {
	return func(s *lostCluster, points []*clusterstate.Point) {
		for _, r := range s.brokers {
			r.Logs["orders-0"].Start = 20
		}
		l := s.brokers[0].Logs["orders-0"]
		for _, i := range segments {
			must(0, s.Delete(context.Background(), l.Key(l.Markers[i], bucket.LogSuffix)))
		}
		for _, p := range points {
			p.Logs[ordersID][0] = clusterstate.Log{Start: 2, End: 25}
		}
	}
}

// turnOffUsers gives users records that the store never gets.
func turnOffUsers(s *lostCluster, points []*clusterstate.Point) {
	s.state.Topics[1].Untiered = true
	for _, p := range points {
		p.State.Topics[1].Untiered = true
		p.Logs[usersID][0].End = 99
	}
}

// checkLines checks that a text has each wanted string, and none of those that begin with "!".
func checkLines(t *testing.T, got string, want []string) {
	t.Helper()
	for _, one := range want {
		if text, negated := strings.CutPrefix(one, "!"); strings.Contains(got, text) == negated {
			t.Errorf("want %q in:\n%s", one, got)
		}
	}
}

func TestAt(t *testing.T) {
	began := time.Now()
	withRemoved := at(15)
	withRemoved.IncludeRemoved = true
	for _, test := range []struct {
		name    string
		change  func(s *lostCluster, points []*clusterstate.Point)
		options Options
		want    []string
	}{
		{name: "between two points", options: at(25), want: []string{
			"orders-0 0-7 of 0,", "orders-1 0-6 of 0, 0 aborts", "orders-2 0-0", "users-0 0-5", "billing orders-0 at 2\n", "billing orders-1 at 6\n",
			"group deleted orders-0 at 6\n", "mail users-0 at 3\n", "!left out", "!incomplete", "!holds",
		}},
		{name: "before the oldest point", options: at(35), want: []string{"error: ", "--at TIME is before the oldest recovery point"}},
		{name: "after a loss", options: at(25), change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[0].Changes = []clusterstate.Change{{Topic: "users", TopicID: usersID, Before: time.Unix(60, 0), Had: 9, Lost: 8}}
		}, want: []string{"users lost 8 of its 9 offsets; --at 1970-01-01T00:01:00Z is before that"}},
		{name: "misspelled", options: at(25, "ordres"), want: []string{"error: ", `did you mean "orders"?`}},
		{name: "no points", options: at(15), change: func(_ *lostCluster, p []*clusterstate.Point) { clear(p) },
			want: []string{"error: ", "--at needs recovery points"}},
		{name: "latest", options: Options{Selection: Selection{AtText: "latest", Topics: []string{"orders"}}}, want: []string{"orders-1 0-16", "!holds", "!incomplete"}},
		{name: "latest, held back", options: Options{Selection: Selection{AtText: "latest"}}, want: []string{"orders-1 0-12", "users-0 holds", "!incomplete"}},
		{name: "latest, held back for long", options: Options{Selection: Selection{AtText: "latest"}}, change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[1].Logs[usersID][0].End = 11
		}, want: []string{"users-0 0-5", "incomplete: the last complete recovery point is from"}},
		{name: "held back", options: at(9), want: []string{"orders-1 0-12", "users-0 0-10", "users-0 holds the recovery point back", "!incomplete"}},
		{name: "held back by a lag", options: at(19), change: func(_ *lostCluster, p []*clusterstate.Point) { p[1].Logs[usersID][0].End = 11 },
			want: []string{"users-0 0-5", "users-0 holds the recovery point back", "!incomplete"}},
		{name: "held back by a loss", options: at(19), change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[1].Logs[usersID][0].End = 11
			p[2].Logs[usersID][0].End = 10
		}, want: []string{"users-0 0-5", "incomplete: records that were committed between the recovery point of"}},
		{name: "held back by an offline partition", options: at(19), change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[1].Logs[usersID][0].End = clusterstate.UnknownEnd
			p[2].Logs[usersID][0].End = 10
		}, want: []string{"users-0 0-5", "!incomplete"}},
		{name: "held back for long", options: at(1), want: []string{"orders-1 0-12", "incomplete: the last complete recovery point is from", "19m0s before --at"}},
		{name: "long after the last point", options: at(-60, "orders"), want: []string{"orders-1 0-16", "1h10m0s before --at"}},
		{name: "none is complete", options: at(25), change: func(_ *lostCluster, p []*clusterstate.Point) { p[0].Logs[usersID][0].End = 11 },
			want: []string{"error: ", "is complete, because of users-0: its log ends at offset 10"}},
		{name: "none is complete, accepted", options: accepting(at(25)), change: func(_ *lostCluster, p []*clusterstate.Point) { p[0].Logs[usersID][0].End = 11 },
			want: []string{"users-0 0-10", "orders-1 0-6", "no recovery point is complete"}},
		{name: "damaged point", options: at(5, "orders"), change: func(s *lostCluster, _ []*clusterstate.Point) {
			name := time.Now().UTC().Add(-6 * time.Minute).Format("/20060102T150405.000Z-0000000000000000-0000000000000000")
			s.Object(bucket.PointDir(catalogtest.Prefix, catalogtest.Cluster)+name, []byte("x"), nil)
		}, want: []string{"orders-1 0-16", "a later recovery point cannot be used"}},
		{name: "settings and ACLs", options: at(15), change: func(s *lostCluster, p []*clusterstate.Point) {
			s.state.ACLs = append(s.state.ACLs, allow("TOPIC", "LITERAL", "orders"))
			p[1].State.Topics[0].Configs = map[string]string{"segment.bytes": "3000000"}
			p[1].State.ACLs = []clusterstate.ACL{allow("TOPIC", "LITERAL", "orders")}
		}, want: []string{"segment.bytes:3000000", "acl TOPIC LITERAL orders\n", "!acl TOPIC PREFIXED", "!acl GROUP"}},
		{name: "deleted since", options: at(25, "u*"), change: deleteUsersAfterFirst, want: []string{"users-0 0-5", "mail users-0 at 3\n", "!left out"}},
		{name: "deleted before", options: at(15, "users"), change: deleteUsersAfterFirst, want: []string{"error: ", `no topic that matches "users" existed`}},
		{name: "recreated since", options: at(15, "users"), change: func(s *lostCluster, _ []*clusterstate.Point) { recreateUsers(s, nil) },
			want: []string{"topic users " + usersID, "users-0 0-10", "!left out", "!--topic-id"}},
		{name: "grown since", options: at(15), change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[1].State.Topics[0].Partitions = 1
			p[1].State.Groups[0].Offsets = p[1].State.Groups[0].Offsets[:1]
			p[1].Logs[ordersID] = p[1].Logs[ordersID][:1]
		}, want: []string{"orders-0 0-7", "!orders-1", "!left out"}},
		{name: "created after the complete point", options: at(9), change: func(_ *lostCluster, p []*clusterstate.Point) {
			p[1].State.Topics = p[1].State.Topics[:1]
			p[1].State.Groups = p[1].State.Groups[:1]
		}, want: []string{"orders-1 0-12", "!topic users", "incomplete: users did not exist yet"}},
		{name: "outside the backup", options: at(15), change: addUntiered, want: []string{"left out untiered: untiered-0: the store has no log", "orders-1 0-12"}},
		{name: "tiering is off", options: at(15), change: turnOffUsers, want: []string{
			"orders-1 0-12", "!topic users", "users: tiering is off", "!left out", "!incomplete", "!holds",
		}},
		{name: "tiering is off, without --at", change: turnOffUsers, want: []string{"!topic users", "!left out", "!incomplete", "!holds"}},
		{name: "tiering is off, but the topic is named", options: at(15, "orders", "users"), change: turnOffUsers, want: []string{
			"orders-1 0-12", "left out users: users-0: the store lacks the offsets 10 to 98",
		}},
		{name: "only outside the backup", options: at(15, "untiered"), change: addUntiered, want: []string{"left out untiered: untiered-0: the store has no log"}},
		{name: "outside the backup, accepted", options: accepting(at(15, "untiered")), change: func(s *lostCluster, p []*clusterstate.Point) {
			addUntiered(s, p)
			p[1].Logs[otherID][0].Start = 3
		}, want: []string{"untiered-0 3-3"}},
		{name: "open transaction", options: at(5, "orders"), change: func(_ *lostCluster, p []*clusterstate.Point) { p[2].Logs[ordersID][1].End = 20 },
			want: []string{"orders-1 0-20 of 0, 1 aborts"}},
		{name: "removed since", options: at(15), change: expireOrders(), want: []string{"orders-0 2-25", "billing orders-0 at 2\n", "!left out"}},
		{name: "removed before", options: withRemoved, change: expireOrders(), want: []string{"orders-0 0-25", "!left out"}},
		{name: "leading gap", options: at(15), change: expireOrders(0), want: []string{"left out orders: orders-0: offsets 2 to 9 are missing", "history is over", "topic users"}},
		{name: "leading gap, accepted", options: accepting(at(15)), change: expireOrders(0), want: []string{"orders-0 10-25", "billing orders-0 at 10\n"}},
		{name: "inner gap", options: at(15), change: expireOrders(1), want: []string{"left out orders: orders-0: offsets 10 to 19 are missing"}},
		{name: "inner gap, accepted", options: accepting(at(15)), change: expireOrders(1), want: []string{"orders-0 2-10"}},
		{name: "without --at", change: expireOrders(), want: []string{"orders-0 20-30"}},
		{name: "only --include-removed", options: Options{Selection: Selection{IncludeRemoved: true}}, change: expireOrders(), want: []string{"orders-0 0-30", "!left out"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			if !test.options.At.IsZero() { // the points are dated from now
				test.options.At = test.options.At.Add(time.Since(began))
			}
			s := newLostCluster(t)
			points := s.threePoints()
			if test.change != nil {
				test.change(s, points)
			}
			s.putPoints(slices.DeleteFunc(points, func(p *clusterstate.Point) bool { return p == nil })...)
			test.options.Source = s.options(t).Source
			proposal, err := Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, test.options)
			got := describe(proposal, err)
			if err == nil && len(proposal.Plan.Topics) > 0 {
				got += strings.Join(PointNotes(proposal.Plan), "\n")
				if plan := must(attachplan.Parse(must(proposal.Plan.Marshal()))); plan.At.IsZero() != (test.options.AtText == "") {
					t.Errorf("the plan is as of %s", plan.At)
				}
			}
			checkLines(t, got, test.want)
		})
	}
}

// A relative time means another point when the command is repeated. All topics must have the same.
func TestRepeatKeepsThePoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := newLostCluster(t), newCluster(t, 1, 1)
		s.putPoints(s.threePoints()...)
		o := at(25)
		o.Source = s.options(t).Source
		c.addTopic("users", nil, []int32{11})
		if report := must(c.run(t.Context(), o)); len(report.Topics) != 1 {
			t.Fatalf("got %+v", report)
		}
		delete(c.topics, "users")
		o.At = at(15).At
		if report := must(c.run(t.Context(), o)); !report.Complete || c.load(Partition{"users", 0}, 11).End != 5 {
			t.Errorf("got %+v", report)
		}
	})
}
