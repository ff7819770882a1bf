package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/catalog"
)

// chooseConcurrent leaves only the topics of the selected one, if clusters with the source's id have run at the same
// time. One topic id selects a whole cluster.
func (g *generator) chooseConcurrent(ctx context.Context, topics []catalog.Topic) ([]catalog.Topic, error) {
	ids := slices.Collect(maps.Values(g.TopicIDs))
	for _, t := range g.attached {
		ids = append(ids, t.SourceID)
	}

	others, err := g.catalog.ChooseConcurrent(ctx, g.plan.Source.Cluster, ids, g.matches)
	if errors.Is(err, catalog.ErrClusterIDShared) {
		return nil, fmt.Errorf("%w; --topic-id NAME=ID chooses the cluster of that topic", err)
	}
	return slices.DeleteFunc(topics, func(t catalog.Topic) bool { return others[t.ID] }), err
}
