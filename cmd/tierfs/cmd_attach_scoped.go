package main

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/internal/recovery/attach"
)

func (r *attachRequest) addScopedFlags(f *pflag.FlagSet) {
	f.StringArrayVar(&r.Scoped.AcceptLoss, "accept-loss-for", nil, "like --accept-loss, but only for the source's topics that match `GLOB`; can be repeated")
	f.StringArrayVar(&r.Scoped.AcceptRetention, "accept-retention-for", nil, "like --accept-retention, but only for the source's topics that match `GLOB`; can be repeated")
}

// parseTopicConfigs separates the values of --topic-config for all topics from those with a pattern.
// Neither a topic's name nor the key of a setting can contain a colon.
func (r *attachRequest) parseTopicConfigs() (err error) {
	const syntax = "KEY=VALUE or GLOB:KEY=VALUE"
	r.TopicConfigs, err = pairs("--topic-config", syntax, r.topicConfigs)
	if err != nil {
		return err
	}
	for _, one := range r.topicConfigs {
		name, value, _ := strings.Cut(one, "=")
		pattern, key, scoped := strings.Cut(name, ":")
		if !scoped {
			continue
		}
		if pattern == "" || key == "" || strings.Contains(key, ":") {
			return fmt.Errorf("--topic-config %q: use %s", one, syntax)
		}
		delete(r.TopicConfigs, name)
		r.Scoped.Configs = append(r.Scoped.Configs, attach.ScopedConfig{Pattern: pattern, Key: key, Value: value})
	}
	return nil
}
