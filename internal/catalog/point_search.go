package catalog

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore"
)

// densePoints is the number of newest points that a search reads one by one.
const densePoints = 32

// pointSearch finds the newest complete point. After densePoints, it steps back by strides that
// double, and bisects a stride unless the points at its two ends have the same verdict. It may
// therefore miss a complete point between two such points, but its result is always complete.
type pointSearch struct {
	store   *bucket.Bucket
	cluster string
	logs    []Extent
	points  []clusterstate.StoredPoint // the oldest first

	choice PointChoice
	last   judgedPoint // the oldest point that choice accounts for
}

// pointVerdict says whether a point is complete, or why it is not.
type pointVerdict int

const (
	pointUnusable  pointVerdict = iota
	pointUnrelated              // it has none of the topics
	pointLacksTopic
	pointLacksEnd
	pointAhead // the store lacks records that it needs
	pointComplete
)

// judgedPoint is a point that has been read.
type judgedPoint struct {
	index   int
	verdict pointVerdict
	choice  PointChoice // what this point alone shows
}

func (s *pointSearch) run(ctx context.Context) error {
	s.last = judgedPoint{index: len(s.points)}
	for stride := 1; s.choice.Point == nil && s.last.index > 0; {
		if len(s.points)-s.last.index >= densePoints {
			stride *= 2
		}
		if err := s.descend(ctx, max(0, s.last.index-stride)); err != nil {
			return err
		}
	}
	return nil
}

// descend accounts for the points from the last one down to an index, or to the first complete one.
func (s *pointSearch) descend(ctx context.Context, index int) error {
	older, err := s.read(ctx, index)
	for err == nil && s.choice.Point == nil && s.last.index-index > 1 && !s.canSkipTo(older) {
		err = s.descend(ctx, (s.last.index+index)/2)
	}
	if err != nil || s.choice.Point != nil {
		return err
	}
	s.last = older
	s.choice.LacksRecords = s.choice.LacksRecords || older.verdict == pointAhead
	s.choice.Point = older.choice.Point
	s.choice.Unusable = cmp.Or(s.choice.Unusable, older.choice.Unusable)
	s.choice.HeldBackBy = cmp.Or(older.choice.HeldBackBy, s.choice.HeldBackBy)
	s.choice.Reason = cmp.Or(older.choice.Reason, s.choice.Reason)
	return nil
}

// canSkipTo reports whether the points between the last one and an older one are like these two.
func (s *pointSearch) canSkipTo(older judgedPoint) bool {
	otherSeries := func(p clusterstate.StoredPoint) bool { return p.Series != s.points[older.index].Series }
	return older.verdict == s.last.verdict && older.verdict != pointUnusable &&
		!slices.ContainsFunc(s.points[older.index:s.last.index+1], otherSeries)
}

func (s *pointSearch) read(ctx context.Context, index int) (judgedPoint, error) {
	result := judgedPoint{index: index}
	p, err := clusterstate.ReadPoint(ctx, s.store, s.points[index])
	switch {
	case errors.Is(err, objstore.ErrNotFound): // it has expired since the listing
	case err == nil:
		result.verdict, result.choice = s.judge(p)
	case clusterstate.IsUnusable(err):
		result.choice.Unusable = err
	default:
		return result, err
	}
	return result, nil
}

func (s *pointSearch) judge(p *clusterstate.Point) (pointVerdict, PointChoice) {
	existed := map[string]bool{}
	for _, t := range p.State.Topics {
		existed[t.ID] = true
	}
	// A point without any of the topics may be of another cluster with the same id.
	related := s.logs == nil || slices.ContainsFunc(s.logs, func(e Extent) bool { return existed[e.TopicID] })
	if !related || p.State.Cluster != s.cluster {
		return pointUnrelated, PointChoice{}
	}
	for _, e := range s.logs {
		rejected := PointChoice{HeldBackBy: e.Name, Reason: e.lacks(p, existed[e.TopicID])}
		switch rejected.Reason {
		case "":
		case topicDeleted:
			return pointLacksTopic, rejected
		case endUnread:
			return pointLacksEnd, rejected
		default:
			return pointAhead, rejected
		}
	}
	return pointComplete, PointChoice{Point: p}
}
