package health

import (
	"fmt"
	"strings"
)

// ruleIdle finds retention rules that match no topic.
func ruleIdle(m mount) finding {
	if len(m.IdleRules) == 0 {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("no topic in this log directory matches the retention rules %q, "+
			"so a topic that they were meant for may be uploaded and evicted", m.IdleRules),
		fix: "correct the names and run " + m.command("reload") + "; " + m.command("status --topics") +
			" lists the topics. Ignore this if the topic is only on other brokers or does not exist yet",
		detail: strings.Join(m.IdleRuleWarnings, "; "),
	}
}

// settingsNotApplied finds changed settings that a sidecar does not use.
func settingsNotApplied(m mount) finding {
	switch {
	case m.ReloadError != "":
		return finding{
			problem: "the changed settings or credentials could not be applied, and they may keep the next pod from starting",
			fix:     "correct the chart's values, the ConfigMap or the Secret; tierfs then reloads them automatically",
			detail:  m.ReloadError,
		}
	case len(m.PendingSettings) > 0:
		return finding{
			problem: "these changed settings do not apply to a running mount: " + strings.Join(m.PendingSettings, ", "),
			fix:     "replace the broker's pod, or stop the broker and restart the tierfs container",
		}
	}
	return finding{}
}
