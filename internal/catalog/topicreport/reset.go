package topicreport

import (
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
)

// Reset returns the offsets with which the groups skip no record in the cluster as it was last saved.
// Kafka's tool applies no offset at all if one partition is unknown, and leaves the current offset
// in each partition that it is not given.
func (r *Offsets) Reset() []GroupOffset {
	offsets := slices.DeleteFunc(slices.Concat(r.Offsets, r.FilledIn), func(o GroupOffset) bool {
		_, leftOut := slices.BinarySearchFunc(r.LeftOut, o, compareOffsets)
		return leftOut
	})
	slices.SortFunc(offsets, compareOffsets)
	return offsets
}

// checkNewest sets ResetProblems for the newest state, and for the findings of its search.
func (r *Offsets) checkNewest(now *clusterstate.State, findings []catalog.Finding) {
	const doubt = "today's partitions may differ from those in the CSV: "
	for _, f := range findings {
		r.ResetProblems = append(r.ResetProblems, doubt+f.String())
	}

	for _, f := range now.Failures {
		isNeeded := f.Part == clusterstate.PartTopics || f.Part == clusterstate.PartGroups
		if isNeeded && !slices.Contains(r.Problems, f.String()) {
			r.ResetProblems = append(r.ResetProblems, doubt+f.String())
		}
	}
}

// subscription says that a group reads a topic.
type subscription struct{ group, topic string }

// planReset sets LeftOut and FilledIn for the offsets of a point. now is the newest state.
func (r *Offsets) planReset(selected config.TopicFilter, p *clusterstate.Point, now *clusterstate.State) {
	topics, names := map[string]clusterstate.Topic{}, map[string]string{}
	for _, t := range now.Topics {
		if t.Deleted.IsZero() && selected.Match(t.Name) {
			topics[t.Name] = t
			names[t.ID] = t.Name
		}
	}

	// A group reads the topics in which it had an offset at the point, or has one now.
	groups, subscriptions := map[string]bool{}, map[subscription]bool{}
	for _, o := range r.Offsets {
		groups[o.Group] = true
		subscriptions[subscription{o.Group, o.Topic}] = true
		if o.Partition >= topics[o.Topic].Partitions {
			r.LeftOut = append(r.LeftOut, o)
		}
	}
	for _, g := range now.Groups {
		for _, o := range g.Offsets {
			if groups[g.Name] {
				subscriptions[subscription{g.Name, names[o.TopicID]}] = true
			}
		}
	}

	for s := range subscriptions {
		t := topics[s.topic] // without partitions if it is deleted or not selected
		for number := range t.Partitions {
			log, _ := p.Log(t.ID, number) // a later partition starts at 0
			o := GroupOffset{Group: s.group, Topic: t.Name, TopicID: t.ID, Partition: number, Offset: log.Start}
			_, committed := slices.BinarySearchFunc(r.Offsets, o, compareOffsets)
			if !committed {
				r.FilledIn = append(r.FilledIn, o)
			}
		}
	}
	slices.SortFunc(r.FilledIn, compareOffsets)
}
