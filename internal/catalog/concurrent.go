package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// ErrClusterIDShared reports that a selection does not decide between clusters with one id.
var ErrClusterIDShared = errors.New("several clusters with one id have run at the same time (docs/reference/problems.md#cluster-id-shared)")

// CompetesWith reports whether two topics have one name, in clusters with one id that have run at the same time.
// No reader may choose between such topics.
func (t Topic) CompetesWith(other Topic) bool {
	return t.Name == other.Name && t.Cluster == other.Cluster && t.Concurrent != other.Concurrent
}

// Points lists the recovery points of a cluster, oldest first. See [Catalog.ChooseConcurrent].
func (c *Catalog) Points(ctx context.Context, cluster string) ([]clusterstate.StoredPoint, error) {
	if chosen, ok := c.chosenPoints.Load(cluster); ok {
		return slices.Clone(chosen.([]clusterstate.StoredPoint)), nil
	}
	listed, _, err := clusterstate.ListPoints(ctx, c.opt.Store, c.opt.Prefix, cluster)
	return listed, err
}

// concurrent is [clusterstate.Timeline.Concurrent] for a cluster id.
func (c *Catalog) concurrent(ctx context.Context, cluster string) ([]clusterstate.Lifetime, error) {
	listed, err := c.Points(ctx, cluster)
	if err != nil {
		return nil, err
	}
	return clusterstate.Timeline{Points: listed, Read: clusterstate.UsablePoints(c.opt.Store)}.Concurrent(ctx)
}

// ConcurrentCompleteness is [Catalog.Completeness] for a topic whose Concurrent is not 0. It ignores the points of
// the other clusters with the id.
func (c *Catalog) ConcurrentCompleteness(ctx context.Context, t Topic, until time.Time) (*Completeness, error) {
	lifetimes, err := c.concurrent(ctx, t.Cluster)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(lifetimes, func(l clusterstate.Lifetime) bool { return l.Last.State.Topic(t.ID) != nil })
	if i < 0 {
		return c.Completeness(ctx, t.Cluster, until)
	}
	return c.completeness(ctx, lifetimes[i].Points, until)
}

// numberConcurrent sets [Topic.Concurrent] for the topics with the cluster id of a state, which may be nil.
func (c *Catalog) numberConcurrent(ctx context.Context, s *topicSet, state *clusterstate.State) error {
	if len(state.Incarnations()) < 2 {
		return nil
	}
	lifetimes, err := c.concurrent(ctx, state.Cluster)
	if lifetimes == nil {
		return err
	}

	for i, one := range state.Incarnations() {
		for _, saved := range one.Topics {
			if t := s.topics[topicKey{cluster: one.Cluster, id: saved.ID, name: saved.Name}]; t != nil {
				t.Concurrent = i + 1
			}
		}
	}
	return nil
}

// ChooseConcurrent does nothing unless clusters with the id have run at the same time. It then restricts the saved
// state and the recovery points to the cluster that has one of the topic ids, or else a topic whose name matches.
// If several have, the error wraps [ErrClusterIDShared]. others has the ids of the other clusters' topics.
func (c *Catalog) ChooseConcurrent(ctx context.Context, cluster string, ids []string, matches func(string) bool) (others map[string]bool, err error) {
	lifetimes, err := c.concurrent(ctx, cluster)
	if lifetimes == nil {
		return nil, err
	}
	state, findings, err := c.ClusterState(ctx, cluster)
	if err != nil {
		return nil, err
	}

	byID := slices.ContainsFunc(ids, func(id string) bool { return state.Topic(id) != nil })
	isWanted := func(t clusterstate.Topic) bool { return slices.Contains(ids, t.ID) || (!byID && matches(t.Name)) }
	var chosen clusterstate.State
	var points []clusterstate.StoredPoint
	var choices []string
	others = map[string]bool{}
	for _, one := range state.Incarnations() {
		wanted := slices.IndexFunc(one.Topics, isWanted)
		if wanted < 0 {
			for _, t := range one.Topics {
				others[t.ID] = true
			}
			continue
		}

		chosen = *one
		choice := one.Topics[wanted].Name + "=" + one.Topics[wanted].ID
		if i := slices.IndexFunc(lifetimes, func(l clusterstate.Lifetime) bool { return one.SharesTopic(l.Last.State) }); i >= 0 {
			points = lifetimes[i].Points
			choice += " (on " + lifetimes[i].Last.Bootstrap + ")"
		}
		choices = append(choices, choice)
	}

	if len(choices) > 1 {
		return nil, fmt.Errorf("%w, and they have the topics %s", ErrClusterIDShared, strings.Join(choices, " and "))
	}
	if len(choices) == 1 {
		chosen.Earlier = nil
		c.states.Store(cluster, savedState{&chosen, findings})
		c.chosenPoints.Store(cluster, points)
	}
	return others, nil
}
