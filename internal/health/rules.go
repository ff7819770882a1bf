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
