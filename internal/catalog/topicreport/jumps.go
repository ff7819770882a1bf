package topicreport

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// SkippedGroup is a consumer group that may have skipped removed records of a topic.
type SkippedGroup struct {
	clusterstate.Jump
	// Command moves the group back, once the topic has those records again.
	Command string `json:"command"`
}

// addJumps adds the skipped groups of the existing topics that have lost records.
func (r *pointReader) addJumps(ctx context.Context, line clusterstate.Timeline, topics map[string]*Topic) error {
	kept := map[string]clusterstate.Kept{}
	for id, t := range topics {
		mayBeMistake := func(c Change) bool { return c.mayBeMistake }
		if !t.Deleted.IsZero() || !slices.ContainsFunc(t.History.Changes, mayBeMistake) {
			continue
		}
		kept[id] = clusterstate.Kept{Starts: map[int32]int64{}}
		for _, p := range t.Partitions {
			kept[id].Starts[p.Number] = int64(p.Start)
		}
	}
	jumps, err := line.Jumps(ctx, r.newest.State.Groups, kept)
	for _, j := range jumps {
		t := topics[j.TopicID]
		t.History.SkippedGroups = append(t.History.SkippedGroups, SkippedGroup{j, j.MoveBack(r.advice(), t.Name)})
	}
	return err
}
