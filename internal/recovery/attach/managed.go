package attach

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// noteManagedSettings lists the settings that a manager of topics would undo. Strimzi's Topic Operator,
// for example, resets a topic to its resource, which has only the settings of the source's topic.
func (g *generator) noteManagedSettings() {
	topics := map[string][]string{}
	for _, d := range g.drafts {
		if settings := g.addedSettings(d); len(settings) > 0 {
			list := strings.Join(settings, " ")
			topics[list] = append(topics[list], d.Name)
		}
	}
	for _, list := range slices.Sorted(maps.Keys(topics)) {
		note := fmt.Sprintf("copy %s into whatever manages these topics, such as Strimzi or Terraform, before it resets them: %s",
			list, strings.Join(topics[list], ", "))
		g.plan.ManagedNotes = append(g.plan.ManagedNotes, note)
	}
}

// addedSettings returns the planned settings, as KEY=VALUE, that a topic would not have in the target
// with the source's own settings.
func (g *generator) addedSettings(d *draft) (settings []string) {
	var own map[string]string
	if d.source.saved != nil {
		own = d.source.saved.Configs
	}
	for _, key := range slices.Sorted(maps.Keys(d.Configs)) {
		value := d.Configs[key]
		survives := g.isTargetDefault(key, value)
		if before, isOwn := own[key]; isOwn {
			survives = sameValue(before, value)
		}
		if !survives {
			settings = append(settings, key+"="+value)
		}
	}
	return settings
}

// isTargetDefault reports whether all brokers of the target are known to give a topic this value.
func (g *generator) isTargetDefault(key, value string) bool {
	for _, broker := range g.brokerConfigs {
		if inherited, _ := topicDefault(broker, key); !sameValue(inherited, value) {
			return false
		}
	}
	return len(g.brokerConfigs) > 0
}
