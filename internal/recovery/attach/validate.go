package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// validate asks the target whether it would create the topics, and drops the saved settings that it
// refuses. An error need not name the setting, for example if it comes from a CreateTopicPolicy. A
// refused topic is therefore tried without each setting in turn. If that does not help, it is tried
// with only its essential settings, and then gets the others back one by one. Both searches are
// needed: the first cannot find two refused settings, and the second fails if a policy requires a
// setting that is not essential.
func (g *generator) validate(ctx context.Context) error {
	refused, err := g.tryDrafts(ctx, g.drafts)
	if err != nil {
		return err
	}
	optional := g.optionalSettings(refused)
	keys := slices.Sorted(maps.Keys(optional))
	for _, key := range keys {
		if err := g.tryWithout(ctx, key, optional[key], refused); err != nil {
			return err
		}
	}
	withheld := g.optionalSettings(refused)
	for key, values := range withheld {
		for d := range values {
			delete(d.Configs, key)
		}
	}
	suspects := slices.DeleteFunc(slices.Clone(g.drafts), func(d *draft) bool { return refused[d.Name] == nil })
	if refused, err = g.tryDrafts(ctx, suspects); err != nil {
		return err
	}
	for _, d := range suspects {
		switch why := refused[d.Name]; {
		case errors.Is(why, ErrExists):
			d.problems = append(d.problems, nameTaken(d.SourceName))
		case why != nil && d.standIn != "":
			d.problems = append(d.problems, fmt.Sprintf("the target cluster refuses the topic under the trial name %s: %s", d.standIn, human.OneLine(why)))
		case why != nil:
			d.problems = append(d.problems, "the target cluster refuses the topic: "+human.OneLine(why))
		}
	}
	for _, key := range keys {
		if err := g.trySetting(ctx, key, withheld[key]); err != nil {
			return err
		}
	}
	return g.pinTopicOnly(ctx)
}

func nameTaken(sourceName string) string {
	return fmt.Sprintf("the target cluster has a topic of this name; use --rename %s=NEW, or delete that topic if --dry-run shows no other obstacle", sourceName)
}

// optionalSettings returns the values that the refused topics can do without, by key and topic.
func (g *generator) optionalSettings(refused map[string]error) map[string]map[*draft]string {
	optional := map[string]map[*draft]string{}
	for _, d := range g.drafts {
		flags := g.overrides(&d.Topic)
		for key, value := range d.Configs {
			_, isFlag := flags[key]
			delaysCleaner := key == compactionLag && strings.Contains(d.Configs[cleanupPolicy], "compact")
			if refused[d.Name] == nil || isFlag || protectsRecords(key) || delaysCleaner {
				continue
			}
			if optional[key] == nil {
				optional[key] = map[*draft]string{}
			}
			optional[key][d] = value
		}
	}
	return optional
}

// tryWithout drops a setting from each refused topic that the target then accepts, and removes those
// topics from refused.
func (g *generator) tryWithout(ctx context.Context, key string, values map[*draft]string, refused map[string]error) error {
	var drafts []*draft
	for _, d := range g.drafts {
		if _, has := values[d]; has && refused[d.Name] != nil {
			delete(d.Configs, key)
			drafts = append(drafts, d)
		}
	}
	stillRefused, err := g.tryDrafts(ctx, drafts)
	if err != nil {
		return err
	}
	for _, d := range drafts {
		if stillRefused[d.Name] != nil {
			d.Configs[key] = values[d]
			continue
		}
		g.reportRefusal(d, key, values[d], refused[d.Name])
		delete(refused, d.Name)
	}
	return nil
}

func (g *generator) reportRefusal(d *draft, key, value string, why error) {
	g.topicShortfall(d.Name, "%s=%s is not carried over, because the target cluster refuses it (%s)", key, value, human.OneLine(why))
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
			g.reportRefusal(d, key, values[d], why)
		}
	}
	return err
}

// tryDrafts returns the errors with which the target would refuse topics.
func (g *generator) tryDrafts(ctx context.Context, drafts []*draft) (map[string]error, error) {
	var topics []*attachplan.Topic
	for _, d := range drafts {
		t := d.Topic
		t.Name = cmp.Or(d.standIn, d.Name)
		topics = append(topics, &t)
	}
	response, err := g.target.createTopics(ctx, topics, true)
	if err != nil {
		return nil, fmt.Errorf("validate the topics: %w", err)
	}
	maps.Copy(g.topicDefaults, response.Defaults)
	refused := response.Failed
	for _, d := range drafts {
		if d.standIn != "" {
			refused[d.Name] = refused[d.standIn]
		}
	}
	return refused, nil
}
