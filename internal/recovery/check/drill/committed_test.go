package drill

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// writePoints stores one point for each range of orders-0, a step apart, and the last one at a time.
func (s *source) writePoints(last time.Time, step time.Duration, ranges ...clusterstate.Log) {
	for i, orders := range ranges {
		state := *s.state
		state.Captured = last.Add(-time.Duration(len(ranges)-1-i) * step)
		p := &clusterstate.Point{
			State: &state, Ended: state.Captured,
			Logs: map[string][]clusterstate.Log{catalogtest.TopicID: {orders}, usersID: {{End: 10}}},
		}
		if err := clusterstate.WritePoint(s.t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, "a", p); err != nil {
			s.t.Fatal(err)
		}
	}
}

func TestStoreIsComparedWithKafkasEnds(t *testing.T) {
	const unknown = clusterstate.UnknownEnd
	const lacks = "orders-0: the store ends at offset 40, but Kafka had committed up to 50"
	for name, c := range map[string]struct {
		step time.Duration
		ends []int64 // the store ends at 40
		want string  // in the error, or else among what is not checked
	}{
		"up to date":                        {2 * time.Minute, []int64{40, 40, 40, 40}, "has committed since"},
		"behind by the announced loss":      {100 * time.Second, []int64{40, 50, 60, 70}, "has committed since"},
		"behind by more":                    {100 * time.Second, []int64{50, 60, 70, 80}, lacks},
		"idle, and never stored":            {2 * time.Minute, []int64{50, 50, 50, 50}, lacks},
		"all points are recent":             {time.Minute, []int64{40, 50, 50, 50, 50}, "no recovery point that is old enough"},
		"an election has lowered the end":   {2 * time.Minute, []int64{50, 50, 40, 40}, "has committed since"},
		"the partition has lost its leader": {2 * time.Minute, []int64{50, 50, 50, unknown}, lacks},
		"it had no leader":                  {2 * time.Minute, []int64{40, unknown, 50, 50, 50}, "has committed since"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSource(t)
			var ranges []clusterstate.Log
			for _, end := range c.ends {
				ranges = append(ranges, clusterstate.Log{End: end})
			}
			s.writePoints(time.Now(), c.step, ranges...)

			r := s.run(Options{})
			want := "true orders:attachable users:attachable"
			if c.want == lacks {
				want = "false orders:failed users:attachable"
			}
			if verdict(r) != want || !strings.Contains(fmt.Sprint(r.Error, r.NotChecked), c.want) {
				t.Errorf("got %s, %q, %q", verdict(r), r.Error, r.NotChecked)
			}
		})
	}
}

// A cluster whose points have stopped may have committed anything since, unless it is known to have stopped too.
func TestPointsHaveStopped(t *testing.T) {
	for name, c := range map[string]struct {
		age           time.Duration
		brokerStopped bool
		wantOK        bool
	}{
		"within the announced loss":  {age: 4 * time.Minute, wantOK: true},
		"beyond it":                  {age: 6 * time.Minute},
		"the broker has stopped too": {age: time.Hour, brokerStopped: true, wantOK: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSource(t)
			last := time.Now().Add(-c.age)
			s.writePoints(last, time.Minute, clusterstate.Log{End: 40})

			stored, err := catalog.Open(t.Context(), catalog.Options{Store: bucket.Plain(s.Bucket), Prefix: catalogtest.Prefix})
			if err != nil {
				t.Fatal(err)
			}
			for _, v := range stored.Volumes() {
				status := &summary.Summary{VolumeID: v.Owner.Volume, Epoch: v.Owner.Epoch, BrokerStopped: c.brokerStopped, BrokerChanged: last}
				if err := summary.Write(t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, v.Name, status); err != nil {
					t.Fatal(err)
				}
			}

			r := s.run(Options{})
			if r.OK != c.wantOK || (!r.OK && !strings.Contains(r.Error, "not known to have later records")) {
				t.Errorf("got %s, %q", verdict(r), r.Error)
			}
		})
	}
}

func TestStoreIsComparedWithKafkasStart(t *testing.T) {
	for name, c := range map[string]struct {
		kafkasStart int64
		pointsFirst bool // the points are older than the removal
		healthy     bool // another replica still has the records
		wantOK      bool
	}{
		"retention":                            {kafkasStart: 20, wantOK: true},
		"retention after the last point":       {pointsFirst: true, wantOK: true},
		"a follower deletes before its leader": {healthy: true, wantOK: true},
		"only Kafka has the records":           {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSource(t)
				kafka := clusterstate.Log{Start: c.kafkasStart, End: 40}
				writePoints := func() {
					time.Sleep(10 * time.Minute)
					s.writePoints(time.Now(), 2*time.Minute, kafka, kafka, kafka, kafka)
				}
				if c.healthy {
					s.addPrivateReplica("b")
				}
				if c.pointsFirst {
					writePoints()
				}
				expire(s)
				if !c.pointsFirst {
					writePoints()
				}

				r := s.run(Options{})
				if r.OK != c.wantOK || (!r.OK && !strings.Contains(r.Error, "orders-0: the store begins at offset 20")) {
					t.Errorf("got %s, %q", verdict(r), r.Error)
				}
			})
		})
	}
}
