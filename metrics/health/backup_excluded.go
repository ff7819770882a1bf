package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/metrics/status"
)

// These are the values of [status.Exclusion.Cause].
const (
	causeRehydrate = "rehydrate --off"
	causeSetting   = "tiered_storage = false"
)

const undoRehydrate = "follow docs/reference/volumes.md#turn-tiering-on-again"

// maxNamedTopics is the number of topics that an exclusion names.
const maxNamedTopics = 5

// BackupExclusions returns what the backup leaves out. ended has each topic of a log directory, and
// whether `tierfs rehydrate --off` has ended its tiering. allEnded says that of future topics.
func BackupExclusions(c *config.Config, ended map[string]bool, allEnded bool) (all []status.Exclusion) {
	var bySetting, byCommand, byBoth []string
	for topic, isEnded := range ended {
		switch isOff := !c.Retention.For(topic).TieredStorage; {
		case isOff && isEnded:
			byBoth = append(byBoth, topic)
		case isOff:
			bySetting = append(bySetting, topic)
		case isEnded:
			byCommand = append(byCommand, topic)
		}
	}

	if topics := topicsText(byCommand, allEnded && c.Retention.TieredStorage); topics != "" {
		all = append(all, status.Exclusion{Topics: topics, Cause: causeRehydrate, Fix: undoRehydrate})
	}
	if topics := topicsText(bySetting, false); topics != "" {
		all = append(all, status.Exclusion{Topics: topics, Cause: causeSetting, Fix: "change that setting, and run `tierfs reload`"})
	}
	if topics := topicsText(byBoth, false); topics != "" {
		all = append(all, status.Exclusion{Topics: topics, Cause: causeSetting, Fix: "change that setting, and " + undoRehydrate})
	}
	return all
}

func topicsText(names []string, future bool) string {
	slices.Sort(names)
	if more := len(names) - maxNamedTopics; more > 0 {
		names = append(names[:maxNamedTopics], fmt.Sprintf("%d more", more))
	}
	if future {
		names = append(names, "all future topics")
	}
	return strings.Join(names, ", ")
}

// ExclusionText names the topics, the cause and the fix.
func ExclusionText(e status.Exclusion) string {
	return fmt.Sprintf("%s, because of `%s`; to include them, %s", e.Topics, e.Cause, e.Fix)
}

// UnexpectedExclusion returns the warning for an exclusion that the settings do not show, and
// otherwise empty texts.
func UnexpectedExclusion(e status.Exclusion) (problem, fix string) {
	if e.Cause != causeRehydrate {
		return "", ""
	}
	return "the backup excludes topics whose tiering was ended with `tierfs rehydrate --off`: " + e.Topics,
		"to include them, " + e.Fix + "; to leave them out, set " + causeSetting + " for them"
}

// backupIncomplete finds topics that are not backed up, although the settings say so.
func backupIncomplete(m mount) finding {
	for _, e := range m.BackupExcluded {
		if problem, fix := UnexpectedExclusion(e); problem != "" {
			return finding{problem: problem, fix: fix}
		}
	}
	return finding{}
}
