package clusterstate

import (
	"context"
	"slices"
	"time"
)

// Timeline is the points of one cluster id, in which [Search] finds events.
type Timeline struct {
	Points []StoredPoint // the oldest first
	// Read returns nil for a point that cannot be used.
	Read func(context.Context, StoredPoint) (*Point, error)
}

// Interval is the time between two points. It is Adjacent if no usable point is between them.
type Interval struct {
	From, To *Point
	Adjacent bool
}

// Search bisects a timeline, the earlier half first. visit returns those of the items that may have
// an event in an interval, and must not modify the slice. Only these are passed on to the halves, so
// an event costs about ten reads among the points of a day, and no point is read twice.
func Search[T any](ctx context.Context, t Timeline, items []T, visit func(Interval, []T) []T) (err error) {
	var whole Interval
	for len(items) > 0 && len(t.Points) > 0 && whole.To == nil {
		if whole.From == nil {
			whole.From, err = t.Read(ctx, t.Points[0])
			t.Points = t.Points[1:]
		} else {
			last := len(t.Points) - 1
			whole.To, err = t.Read(ctx, t.Points[last])
			t.Points = t.Points[:last]
		}
		if err != nil {
			return err
		}
	}
	if whole.To == nil {
		return nil
	}
	return searchWithin(ctx, t, whole, items, visit)
}

// searchWithin is [Search] for an interval. t has the points between its ends.
func searchWithin[T any](ctx context.Context, t Timeline, in Interval, items []T, visit func(Interval, []T) []T) error {
	in.Adjacent = len(t.Points) == 0
	// The points of two clusters with the same id show nothing about the time between them.
	if in.Adjacent || in.From.State.Series() == in.To.State.Series() {
		items = visit(in, items)
	}
	if in.Adjacent || len(items) == 0 {
		return nil
	}
	half := len(t.Points) / 2
	earlier, later := t.Points[:half], t.Points[half+1:]
	middle, err := t.Read(ctx, t.Points[half])
	if err != nil {
		return err
	}
	if middle == nil {
		return searchWithin(ctx, Timeline{slices.Concat(earlier, later), t.Read}, in, items, visit)
	}
	firstHalf := Interval{From: in.From, To: middle}
	if err := searchWithin(ctx, Timeline{earlier, t.Read}, firstHalf, items, visit); err != nil {
		return err
	}
	return searchWithin(ctx, Timeline{later, t.Read}, Interval{From: middle, To: in.To}, items, visit)
}

// deletionDelay is how much later than the deletion of a topic its recorded time can be.
const deletionDelay = 5 * time.Minute

// MayHave reports whether points of the interval may have a topic that its last point lacks. existed
// is a time at which the topic existed, or at which it was found deleted.
func (in Interval) MayHave(topicID string, existed time.Time) bool {
	_, atFirst := in.From.Logs[topicID]
	covers := !in.From.Ended.After(existed) && in.To.Ended.After(existed.Add(-deletionDelay))
	return atFirst || covers
}
