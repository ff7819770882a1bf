package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Past is the result of [LogsAt]. At, Incomplete and Notes are as in a plan.
type Past struct {
	Cluster           string
	At                time.Time
	Topics            map[string]PastTopic // by name
	Incomplete, Notes []string
}

// PastTopic has the ranges of a topic's logs, by partition number.
type PastTopic struct {
	ID   string
	Logs []attachdir.Range
}

// LogsAt returns the ranges that a selection with --at would attach, for a reader without a target
// cluster. Each of the selection's patterns must match a topic of that time.
func LogsAt(ctx context.Context, c *catalog.Catalog, s Selection) (*Past, error) {
	g := &generator{Options: Options{Selection: s}, catalog: c, plan: &attachplan.Plan{}, remarks: map[remark][]string{}}
	topics, _, err := c.Topics(ctx) // the reader reports the findings
	if err != nil {
		return nil, err
	}
	topics = slices.DeleteFunc(topics, func(t catalog.Topic) bool { return t.Clone != nil })
	if len(topics) == 0 {
		return nil, s.noMatch(c.OmittedTopics(s.Cluster))
	}
	g.plan.Source.Cluster, err = s.chooseCluster(topics, nil, "")
	if err != nil {
		return nil, err
	}
	topics, err = g.chooseConcurrent(ctx, topics)
	if err != nil {
		return nil, err
	}
	g.topics = topics
	g.stored, err = c.Completeness(ctx, g.plan.Source.Cluster, time.Time{})
	if err != nil {
		return nil, err
	}
	byName, err := g.returnToPoint(ctx, topics)
	if errors.Is(err, errNoCompletePoint) {
		g.shortfall("the store lacks records of that time")
		g.AcceptLoss = true
		byName, err = g.returnToPoint(ctx, topics)
	}
	if err != nil {
		return nil, err
	}
	past := &Past{Cluster: g.plan.Source.Cluster, At: g.plan.At, Topics: map[string]PastTopic{}, Notes: slices.Concat(offsetNotes(g.plan), g.plan.Notes)}
	for _, line := range g.plan.Incomplete {
		past.Incomplete = append(past.Incomplete, strings.TrimSuffix(line, acceptAdvice))
	}
	names := slices.Sorted(maps.Keys(byName))
	if unmatched := s.Topics.Unmatched(names); len(unmatched) > 0 {
		return nil, Selection{Topics: unmatched[:1], AtText: s.AtText}.noMatch(names)
	}
	for _, name := range names {
		if !s.matches(name) || s.skips(byName[name][0]) {
			continue
		}
		past.Topics[name], err = g.pastTopic(ctx, name, byName[name])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return past, nil
}

func (g *generator) pastTopic(ctx context.Context, name string, all []*candidate) (PastTopic, error) {
	c, err := g.choose(name, all)
	if err != nil {
		return PastTopic{}, err
	}
	t := PastTopic{ID: c.ID, Logs: make([]attachdir.Range, c.partitionCount())}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for number := range t.Logs {
		group.Go(func() error {
			r, err := g.readLog(ctx, c, int32(number))
			if isDamage(err) {
				t.Logs[number].Losses = []string{err.Error()}
				return nil
			}
			t.Logs[number] = r.Range
			return err
		})
	}
	return t, group.Wait()
}
