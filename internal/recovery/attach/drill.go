package attach

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
)

// GenerateRest is like [Generate], but ignores the topics in done, which maps their names to their
// source cluster.
func GenerateRest(ctx context.Context, target Target, o Options, done map[string]string) (*Proposal, error) {
	return generate(ctx, target, o, done)
}

func (g *generator) isDrill() bool { return g.target.Resolve != nil }

func (t Target) resolve(ctx context.Context, l *catalog.Reader, until time.Time) (attachdir.Range, error) {
	if t.Resolve != nil {
		return t.Resolve(ctx, l, until)
	}
	return attachdir.Resolve(ctx, l, until)
}

// ByCluster returns the sorted names of the topics that [Generate] would select, for each cluster
// that has some. If a pattern selects no topic in any cluster, ByCluster returns the others' topics
// together with an error. topics and findings are the results of [catalog.Catalog.Topics].
func (s Selection) ByCluster(ctx context.Context, c *catalog.Catalog, topics []catalog.Topic, findings []catalog.Finding) (map[string][]string, error) {
	topics = slices.DeleteFunc(topics, func(t catalog.Topic) bool { return t.Clone != nil })
	var clusters, all []string
	for _, t := range topics {
		clusters = append(clusters, t.Cluster)
	}
	for _, v := range c.Volumes() { // a cluster's topics may be only in its saved state
		clusters = append(clusters, v.Cluster)
	}
	selected := map[string][]string{}
	for _, cluster := range distinct(clusters) {
		state, _, err := c.ClusterState(ctx, cluster)
		if err != nil {
			return nil, err
		}
		byName := candidates(topics, cluster, state)
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			all = append(all, name)
			chosen, ambiguous := s.choose(name, byName[name])
			isChosen := ambiguous != nil || (chosen != nil && !s.skips(chosen))
			if s.matches(name) && name != catalog.RemoteLogMetadata && isChosen {
				selected[cluster] = append(selected[cluster], name)
			}
		}
	}
	unmatched := s.Topics.Unmatched(slices.Concat(slices.Collect(maps.Values(selected))...))
	switch {
	case len(all) == 0 && len(findings) > 0:
		return nil, errors.New("the store shows no Kafka topics: " + findings[0].String())
	case len(all) == 0:
		return nil, errors.New("the store has no Kafka topics; `tierfs restore --from STORE --dry-run DIR` tests the recovery of other volumes")
	case len(selected) == 0 || len(unmatched) > 0:
		return selected, Selection{Topics: unmatched}.noMatch(all)
	}
	return selected, nil
}
