package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/attachplan"
	"github.com/tierfs/tierfs/internal/human"
)

// validate asks the target whether it would create the topics, and drops the saved settings that it
// refuses. An error need not name the setting, for example if it comes from a CreateTopicPolicy. A
// refused topic is therefore tried with only its essential settings, and then gets the others back
// one by one.
func (g *generator) validate(ctx context.Context) error {
	refused, err := g.tryDrafts(ctx, g.drafts)
	if err != nil {
		return err
	}
	suspects := slices.DeleteFunc(slices.Clone(g.drafts), func(d *draft) bool { return refused[d.Name] == nil })
	withheld := map[string]map[*draft]string{} // the values by key and topic
	for _, d := range suspects {
		for key, value := range d.Configs {
			if _, isFlag := g.TopicConfigs[key]; isFlag || protectsRecords(key) {
				continue
			}
			if withheld[key] == nil {
				withheld[key] = map[*draft]string{}
			}
			withheld[key][d] = value
			delete(d.Configs, key)
		}
	}
	if refused, err = g.tryDrafts(ctx, suspects); err != nil {
		return err
	}
	for _, d := range suspects {
		switch why := refused[d.Name]; {
		case errors.Is(why, ErrExists):
			d.problems = append(d.problems, fmt.Sprintf("the target cluster has a topic of this name; use --rename %s=NEW, or delete that topic", d.SourceName))
		case why != nil:
			d.problems = append(d.problems, "the target cluster refuses the topic: "+human.OneLine(why))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(withheld)) {
		if err := g.trySetting(ctx, key, withheld[key]); err != nil {
			return err
		}
	}
	return nil
}

// trySetting gives each topic its value of a setting, unless the target then refuses the topic.
func (g *generator) trySetting(ctx context.Context, key string, values map[*draft]string) error {
	var drafts []*draft
	for d, value := range values {
		if len(d.problems) == 0 {
			d.Configs[key] = value
			drafts = append(drafts, d)
		}
	}
	refused, err := g.tryDrafts(ctx, drafts)
	for _, d := range drafts {
		if why := refused[d.Name]; why != nil {
			delete(d.Configs, key)
			g.topicShortfall(d.Name, "%s=%s is not carried over, because the target cluster refuses it (%s)", key, values[d], human.OneLine(why))
		}
	}
	return err
}

// tryDrafts returns the errors with which the target would refuse topics.
func (g *generator) tryDrafts(ctx context.Context, drafts []*draft) (map[string]error, error) {
	var topics []*attachplan.Topic
	for _, d := range drafts {
		topics = append(topics, &d.Topic)
	}
	refused, err := g.target.createTopics(ctx, topics, true)
	if err != nil {
		return nil, fmt.Errorf("validate the topics: %w", err)
	}
	return refused, nil
}
