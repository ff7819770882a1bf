package catalog

import (
	"fmt"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

const searchedPoints = 600

func pointTime(n int) time.Time { return time.Unix(60*int64(n), 0).UTC() }

// searchStore has points of which number n needs the log of the topic "id" up to offset n+1.
type searchStore struct {
	*catalogtest.Bucket
	t *testing.T
}

func newSearchStore(t *testing.T, change func(n int, p *clusterstate.Point)) searchStore {
	b := catalogtest.New(t)
	for n := range searchedPoints {
		p := &clusterstate.Point{
			State: &clusterstate.State{Cluster: "c", OffsetsTopic: "o", Topics: []clusterstate.Topic{{ID: "id"}}},
			Ended: pointTime(n), Logs: map[string][]clusterstate.Log{"id": {{End: int64(n) + 1, Epoch: kafka.NoEpoch}}},
		}
		change(n, p)
		if err := clusterstate.WritePoint(t.Context(), bucket.Plain(b.Store), "", "a", p); err != nil {
			t.Fatal(err)
		}
	}
	return searchStore{b, t}
}

// search checks the result for a log that reaches the point stuck. want is -1 for no point.
func (s searchStore) search(stuck, want, maxGets int) PointChoice {
	s.t.Helper()
	before := s.Count("get")
	logs := []Extent{{TopicID: "id", Name: "t-0", End: uint64(stuck + 1)}}
	c := &Catalog{opt: Options{Store: bucket.Plain(s.Store)}}
	choice, err := c.CompletePointBefore(s.t.Context(), "c", time.Time{}, logs)
	if err != nil {
		s.t.Fatal(err)
	}
	got := -1
	if choice.Point != nil {
		got = int(choice.Point.Ended.Unix() / 60)
	}
	if gets := s.Count("get") - before; got != want || gets > maxGets {
		s.t.Fatalf("stuck at %d: point %d after %d GETs, want %d after at most %d", stuck, got, gets, want, maxGets)
	}
	return choice
}

func TestSearchForAStuckPartition(t *testing.T) {
	s := newSearchStore(t, func(int, *clusterstate.Point) {})
	for _, stuck := range []int{598, 568, 567, 566, 565, 564, 563, 400, 314, 313, 59, 58, 57, 1, 0, -1} {
		choice := s.search(stuck, stuck, min(50, searchedPoints-stuck+1))
		reason := fmt.Sprintf("its log ends at offset %d, and the next point needs %d", stuck+1, stuck+2)
		if choice.HeldBackBy != "t-0" || choice.Reason != reason {
			t.Errorf("stuck at %d: %+v", stuck, choice)
		}
	}
	if choice := s.search(599, 599, 1); choice.HeldBackBy != "" {
		t.Errorf("got %+v", choice)
	}
}

// The topic exists only in the points from 100 to 119, which the strides miss.
func TestSearchFindsAShortLivedTopic(t *testing.T) {
	s := newSearchStore(t, func(n int, p *clusterstate.Point) {
		if n < 100 || n >= 120 {
			p.State.Topics = nil
		}
		if n >= 120 { // another cluster has taken over the id
			p.State.OffsetsTopic = "new"
		}
	})
	s.search(105, 105, 60)
	s.search(119, 119, 60)
	s.search(50, -1, 60)
}

// A stride that ends at a point of a leader election, or at a damaged one, skips no complete point.
func TestSearchPassesSinglePoints(t *testing.T) {
	s := newSearchStore(t, func(n int, p *clusterstate.Point) {
		if n == 314 {
			p.Logs["id"][0].End = clusterstate.UnknownEnd
		}
	})
	s.search(400, 400, 60)
	points, _, err := clusterstate.ListPoints(t.Context(), s.Store, "", "c")
	if err != nil {
		t.Fatal(err)
	}
	s.Object(points[314].Key, []byte("damaged"), nil)
	if choice := s.search(400, 400, 60); choice.Unusable != nil {
		t.Errorf("an older point is reported: %v", choice.Unusable)
	}
	if choice := s.search(314, 313, 65); choice.Unusable == nil {
		t.Error("the damaged point is not reported")
	}
}
