package topicreport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

// OffsetQuery selects saved offsets of consumer groups.
type OffsetQuery struct {
	Cluster string   // may be empty if the store has only one
	Groups  []string // empty for all
	Topics  config.TopicFilter
	At      time.Time // zero for the newest offsets
}

// Offsets is the result of [SavedOffsets]. Its JSON encoding is the output of `tierfs offsets --json`.
type Offsets struct {
	Cluster  string        `json:"cluster"`
	Captured time.Time     `json:"captured"`
	Offsets  []GroupOffset `json:"offsets"`
	// LeftOut repeats the offsets whose partitions no longer exist. FilledIn has the log start of each
	// partition that a group reads, and in which it had no offset. See [Offsets.Reset].
	LeftOut  []GroupOffset `json:"left_out,omitempty"`
	FilledIn []GroupOffset `json:"filled_in,omitempty"`
	// Problems say why offsets may be missing or outdated.
	Problems []string `json:"problems,omitempty"`
	// ResetProblems say why LeftOut and FilledIn may be outdated. Only the CSV output reports them.
	ResetProblems []string `json:"-"`
}

// GroupOffset is the committed offset of a group in one partition.
type GroupOffset struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	TopicID   string `json:"topic_id"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Lag       *int64 `json:"lag"` // nil if the end of the log is unknown
	Metadata  string `json:"metadata,omitempty"`
}

// SavedOffsets returns the offsets of the last recovery point before a time. It fails if a group or a
// pattern of the query has none.
func SavedOffsets(ctx context.Context, o catalog.Options, q OffsetQuery) (*Offsets, error) {
	o.Scope = catalog.OfPartitions() // no log is read
	c, err := catalog.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	if len(c.Volumes()) == 0 {
		return nil, catalog.ErrNoVolumes
	}
	if q.Cluster == "" {
		q.Cluster, err = onlyCluster(clusterIDs(c))
		if err != nil {
			return nil, err
		}
	}
	if _, err := c.ChooseConcurrent(ctx, q.Cluster, nil, q.Topics.Match); err != nil {
		return nil, err
	}
	choice, err := q.choosePoint(ctx, c)
	if err != nil {
		return nil, err
	}
	state := choice.Point.State
	result := &Offsets{Cluster: q.Cluster, Captured: choice.Point.OffsetsRead(), Offsets: q.selectFrom(choice.Point)}
	if choice.Unusable != nil {
		result.Problems = append(result.Problems, "a later recovery point cannot be used: "+choice.Unusable.Error())
	}
	for _, f := range state.Failures {
		if f.Part == clusterstate.PartGroups || f.Part == clusterstate.PartTopics || f.Part == clusterstate.PartObject {
			result.Problems = append(result.Problems, f.String())
		}
	}
	if missing := q.unmatched(result.Offsets, state); missing != "" {
		reasons := append(result.Problems, "check the names, or choose another time with --at")
		return nil, fmt.Errorf("no offsets of %s were saved at %s; %s", missing, state.Captured.UTC().Format(time.RFC3339), strings.Join(reasons, "; "))
	}
	if age := q.At.Sub(result.Captured); age > clusterstate.AnnouncedLoss(state.Interval) {
		result.Problems = append(result.Problems, fmt.Sprintf("the recovery point is %s before --at; `--at latest` selects the last one", age.Round(time.Minute)))
	}

	now, findings, err := c.ClusterState(ctx, q.Cluster)
	if err != nil {
		return nil, err
	}
	result.checkRecreated(now)
	if now == nil || now.Captured.Before(state.Captured) { // an unchanged state is seldom saved
		now = state
	}
	result.checkNewest(now, findings)
	result.planReset(q.Topics, choice.Point, now)
	return result, nil
}

// checkRecreated adds a problem for each topic whose name belongs to another one by now, because
// Kafka's tool applies offsets by name.
func (r *Offsets) checkRecreated(state *clusterstate.State) {
	checked := map[string]bool{}
	for _, o := range r.Offsets {
		if checked[o.Topic] {
			continue
		}
		checked[o.Topic] = true
		if now := state.TopicNamed(o.Topic); now != nil && now.ID != o.TopicID {
			r.Problems = append(r.Problems, o.Topic+" was recreated since; its offsets apply only if the new topic was attached from the old one")
		}
	}
}

func clusterIDs(c *catalog.Catalog) (ids []string) {
	for _, v := range c.Volumes() {
		if v.Cluster != "" && !slices.Contains(ids, v.Cluster) {
			ids = append(ids, v.Cluster)
		}
	}
	return ids
}

func onlyCluster(ids []string) (string, error) {
	switch len(ids) {
	case 0:
		return "", errors.New("no volume belongs to a Kafka cluster")
	case 1:
		return ids[0], nil
	}
	return "", human.Usage(fmt.Errorf("the store has the clusters %s; choose one with --cluster", strings.Join(ids, ", ")))
}

// choosePoint uses the saved cluster state if the store has no points and the query has no time.
func (q OffsetQuery) choosePoint(ctx context.Context, c *catalog.Catalog) (catalog.PointChoice, error) {
	choice, err := c.CompletePointBefore(ctx, q.Cluster, q.At, nil)
	switch {
	case err != nil || choice.Point != nil:
		return choice, err
	case choice.Unusable != nil:
		return choice, fmt.Errorf("no recovery point of that time can be used: %w", choice.Unusable)
	case !choice.Next.IsZero():
		return choice, fmt.Errorf("--at is before the oldest recovery point, which is from %s", choice.Next.Add(time.Second).UTC().Format(time.RFC3339))
	case q.At.IsZero():
		state, _, err := c.ClusterState(ctx, q.Cluster)
		if err != nil || state != nil {
			return catalog.PointChoice{Point: &clusterstate.Point{State: state}}, err
		}
	}
	if ids := clusterIDs(c); len(ids) > 0 && !slices.Contains(ids, q.Cluster) {
		return choice, fmt.Errorf("no cluster has the id %q%s; the store has %s",
			q.Cluster, human.Suggestion(q.Cluster, ids), strings.Join(ids, ", "))
	}
	return choice, fmt.Errorf("the store has no recovery points of cluster %s; the mounts write them with backup.enabled and kafka.bootstrap_servers", q.Cluster)
}

func (q OffsetQuery) selectFrom(p *clusterstate.Point) (offsets []GroupOffset) {
	names := map[string]string{}
	for _, t := range p.State.Topics {
		if t.Deleted.IsZero() && q.Topics.Match(t.Name) {
			names[t.ID] = t.Name
		}
	}
	for _, g := range p.State.Groups {
		if len(q.Groups) > 0 && !slices.Contains(q.Groups, g.Name) {
			continue
		}
		for _, o := range g.Offsets {
			one := GroupOffset{Group: g.Name, Topic: names[o.TopicID], TopicID: o.TopicID, Partition: o.Partition, Offset: o.Offset, Metadata: o.Metadata}
			if l, ok := p.Log(o.TopicID, o.Partition); ok && l.End != clusterstate.UnknownEnd {
				one.Lag = new(l.End - o.Offset)
			}
			if one.Topic != "" && o.Offset >= 0 {
				offsets = append(offsets, one)
			}
		}
	}
	slices.SortFunc(offsets, compareOffsets)
	return offsets
}

func compareOffsets(a, b GroupOffset) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// unmatched names a part of the query that has selected none of the offsets, or returns "".
func (q OffsetQuery) unmatched(offsets []GroupOffset, state *clusterstate.State) string {
	var groups []string
	for _, g := range state.Groups {
		groups = append(groups, g.Name)
	}
	for _, name := range q.Groups {
		if !slices.ContainsFunc(offsets, func(o GroupOffset) bool { return o.Group == name }) {
			return strings.TrimSpace(fmt.Sprintf("--group %q%s %s", name, human.Suggestion(name, groups), q.Topics))
		}
	}
	var topics []string
	for _, o := range offsets {
		topics = append(topics, o.Topic)
	}
	if len(topics)+len(q.Topics) == 0 {
		return "any group"
	}
	return q.Topics.Unmatched(topics).String()
}
