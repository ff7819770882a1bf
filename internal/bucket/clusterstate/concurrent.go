package clusterstate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"
)

// Two clusters that were formatted with one id, and use one prefix, write their points into one directory.
// Kafka never uses a topic id again, so three points prove that the two have run at the same time:
//
//	12:00  the topics A and B
//	12:01  the topic C, so this is another cluster
//	12:02  the topics A and D, so the first cluster has not ended
//
// The points of a lost cluster and of its successor never have that order.

// SharesTopic reports whether two states have a topic in common, and so are of one cluster.
func (s *State) SharesTopic(other *State) bool {
	ids := map[string]bool{s.OffsetsTopic: s.OffsetsTopic != ""}
	for _, t := range s.Topics {
		ids[t.ID] = true
	}
	return ids[other.OffsetsTopic] || slices.ContainsFunc(other.Topics, func(t Topic) bool { return ids[t.ID] })
}

// IsEmpty reports whether no topic exists by which the cluster could be recognized.
func (s *State) IsEmpty() bool {
	return s.OffsetsTopic == "" && !slices.ContainsFunc(s.Topics, func(t Topic) bool { return t.Deleted.IsZero() })
}

// Lifetime has the points of one of the clusters with an id.
type Lifetime struct {
	Points []StoredPoint // the oldest first
	Last   *Point        // the last one that can be used
	// Witnesses are the keys of its points that show that it began before another cluster's last point.
	Witnesses []string
}

// Concurrent returns the lifetimes of all clusters, the most recent first, if two of them have run at the same
// time. Otherwise it returns nil, and usually reads no point.
func (t Timeline) Concurrent(ctx context.Context) ([]Lifetime, error) {
	all, err := t.lifetimes(ctx)
	if err != nil {
		return nil, err
	}

	found := false
	for i := range all {
		for _, ended := range all[i+1:] {
			witness, err := t.outlives(ctx, all[i].Points, ended.Last)
			if err != nil {
				return nil, err
			}
			if witness != "" {
				all[i].Witnesses = append(all[i].Witnesses, witness)
				found = true
			}
		}
	}
	if !found {
		return nil, nil
	}
	return all, nil
}

// lifetimes divides the points among the clusters, or returns nil if no two series or writers have alternated.
func (t Timeline) lifetimes(ctx context.Context) (all []Lifetime, _ error) {
	// Series 0 may have the points of several clusters, but a writer belongs to one cluster at a time.
	runs := map[uint64][]StoredPoint{}
	var last uint64
	alternates := false
	for _, p := range t.Points {
		run := cmp.Or(uint64(p.Series), p.Writer)
		alternates = alternates || (run != last && runs[run] != nil)
		runs[run] = append(runs[run], p)
		last = run
	}
	if !alternates {
		return nil, nil
	}

	latestFirst := func(a, b []StoredPoint) int { return compareEnded(b[len(b)-1], a[len(a)-1]) }
	for _, run := range slices.SortedFunc(maps.Values(runs), latestFirst) {
		p, err := t.Read(ctx, run[len(run)-1])
		if p == nil && err == nil && len(run) > 1 { // one damaged point must not hide a cluster
			p, err = t.Read(ctx, run[len(run)-2])
		}
		if err != nil {
			return nil, err
		}
		if p == nil || p.State.IsEmpty() { // as for a mount that may describe no topic
			continue
		}

		i := slices.IndexFunc(all, func(l Lifetime) bool { return l.Last.State.SharesTopic(p.State) })
		if i < 0 {
			all = append(all, Lifetime{Points: run, Last: p})
		} else {
			all[i].Points = slices.SortedFunc(slices.Values(slices.Concat(all[i].Points, run)), compareEnded)
		}
	}
	return all, nil
}

func compareEnded(a, b StoredPoint) int {
	return cmp.Or(a.Ended.Compare(b.Ended), cmp.Compare(a.Key, b.Key))
}

// outlives compares a point with the two that surround it among the points of a cluster. If these prove that it is
// another cluster's, the result is the key of the earlier one. Otherwise it is "".
func (t Timeline) outlives(ctx context.Context, points []StoredPoint, p *Point) (string, error) {
	i := sort.Search(len(points), func(i int) bool { return !points[i].Ended.Before(p.State.Captured) }) - 1
	j := sort.Search(len(points), func(i int) bool { return !points[i].Ended.Before(p.Ended) })
	if i < 0 || j == len(points) {
		return "", nil
	}

	before, err := t.Read(ctx, points[i])
	if before == nil {
		return "", err
	}
	after, err := t.Read(ctx, points[j])
	if after == nil {
		return "", err
	}
	if !before.State.SharesTopic(after.State) || p.State.SharesTopic(before.State) || p.State.SharesTopic(after.State) {
		return "", nil
	}
	return points[i].Key, nil
}
