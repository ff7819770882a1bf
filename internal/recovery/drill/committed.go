package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/objstore"
)

// The manifests only show what the mounts have seen. A recovery point has Kafka's own word, so the drill
// compares the two. A partition that no mount backs up then fails, whatever the cause.

const (
	// The backup stores a record within three intervals, and a point is written in each interval.
	settlePoints = 3
	// settleTime allows for Kafka's checkpoint and the upload if the interval is short.
	settleTime = time.Minute
)

// committed has the offsets that Kafka has reported. Both points are nil if there is no such pair.
type committed struct {
	settled *clusterstate.Point // old enough for the backup to have stored its records
	newest  *clusterstate.Point
}

// readCommitted must precede the reading of the logs, which then have at least the points' records.
func readCommitted(ctx context.Context, s attach.Store, cluster string) (committed, error) {
	listed, _, err := clusterstate.ListPoints(ctx, s.Store, s.Prefix, cluster)
	if err != nil {
		return committed{}, err
	}
	newest, i, err := readLast(ctx, s, listed)
	if newest == nil {
		return committed{}, err
	}

	earlier := slices.DeleteFunc(listed[:max(0, i+1-settlePoints)], func(p clusterstate.StoredPoint) bool {
		return newest.Ended.Sub(p.Ended) < settleTime
	})
	settled, _, err := readLast(ctx, s, earlier)
	if settled == nil {
		return committed{}, err
	}
	return committed{settled, newest}, nil
}

// readLast returns the last usable point and its index, or nil.
func readLast(ctx context.Context, s attach.Store, listed []clusterstate.StoredPoint) (*clusterstate.Point, int, error) {
	for i, stored := range slices.Backward(listed) {
		p, err := clusterstate.ReadPoint(ctx, s.Store, stored)
		if !errors.Is(err, objstore.ErrNotFound) && !clusterstate.IsUnusable(err) {
			return p, i, err
		}
	}
	return nil, 0, nil
}

// unchecked says what the comparison leaves open.
func (c committed) unchecked(cluster string) string {
	if c.settled == nil {
		return fmt.Sprintf("whether the store has all that cluster %s has committed, because it has no recovery point that is old enough", cluster)
	}
	return fmt.Sprintf("what cluster %s has committed since %s", cluster, c.settled.Ended.UTC().Format(time.RFC3339))
}

// lacks says which of Kafka's records a log lacks at its ends, or returns "". The catalog finds the gaps
// in between.
func (c committed) lacks(l *catalog.Log) string {
	if c.settled == nil {
		return ""
	}
	number := catalog.NumberOf(l.Name)
	then, existed := c.settled.Log(l.TopicID, number)
	now, exists := c.newest.Log(l.TopicID, number)
	if !existed || !exists || then.End == clusterstate.UnknownEnd {
		return ""
	}

	// An unclean election may have lowered the end since. Without a leader, Kafka has reported nothing new.
	start, end := uint64(max(then.Start, now.Start)), uint64(then.End)
	if now.End != clusterstate.UnknownEnd {
		end = min(end, uint64(now.End))
	}
	if start >= end {
		return ""
	}

	at := c.settled.Ended.UTC().Format(time.RFC3339)
	storedEnd := max(l.Start, l.End())
	mayBeginLater := l.Compacted || l.Kafka().RemoteStart != nil || now.End == clusterstate.UnknownEnd
	switch {
	case storedEnd < end:
		return fmt.Sprintf("%s: the store ends at offset %d, but Kafka had committed up to %d by %s; "+
			"`tierfs status` on its brokers says why", l.Name, storedEnd, end, at)
	case l.Start > start && !mayBeginLater && l.Kafka().AllBeganAfter(start, c.settled.State.Captured):
		return fmt.Sprintf("%s: the store begins at offset %d, but Kafka still had the records from %d on at %s", l.Name, l.Start, start, at)
	}
	return ""
}
