package lifecyclewatch

import (
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	lifecycleLoss    = "lifecycle-loss"
	lifecycleSuspect = "lifecycle-doubt"

	topicRuleFix = "remove the rule, or make it act later than retention.ms plus retention.delete_grace, backup.keep_deleted and backup.history"
	archiveFix   = ", and restore the archived objects to a storage class with immediate access"
)

// keptAfterRemoval returns how long the history needs the objects of a topic's removed records.
func keptAfterRemoval(c *config.Config, topic string, compacted bool) time.Duration {
	if compacted { // a version of the log stays until the next one is a period old
		return 2 * c.HistoryOf(topic)
	}
	return c.HistoryOf(topic)
}

// facts is the input of one comparison.
type facts struct {
	rules     []objstore.LifecycleRule // those that match segments
	topics    []Topic
	unscanned *Topic // has no name, and stands for the topics that the scan has yet to find
	history   time.Duration
	connected bool                     // the settings name a Kafka broker
	keyRules  []objstore.LifecycleRule // those that match the key objects in keyDir
	keyDir    string
}

// evaluate returns the two risks, each with an empty Problem if it does not apply, and the memory of
// the loss without its evidence.
func (f facts) evaluate(now time.Time) (loss, suspect status.Risk, memory SavedLoss) {
	topics := f.topics
	if f.unscanned != nil {
		topics = append(slices.Clip(topics), *f.unscanned)
	}
	lost, suspected := Evaluate(f.rules, topics, f.history, now)
	fix := topicRuleFix
	if slices.ContainsFunc(f.rules, func(r objstore.LifecycleRule) bool { return r.Done }) {
		fix += archiveFix
	}
	loss = topicRisk(lifecycleLoss, lost, ", while Kafka still retains their records", fix)
	if !f.connected {
		fix = "set kafka.bootstrap_servers, so that tierfs knows the retention of Kafka's topics; or " + fix
	}
	suspect = topicRisk(lifecycleSuspect, suspected, ", when they may still be needed", fix)

	lostKeys, suspectedKeys := EvaluateKeys(f.keyRules)
	fix = "remove the rule, or limit it to prefixes that do not include " + f.keyDir + "/"
	loss = withKeyRules(loss, lostKeys, fix+archiveFix)
	suspect = withKeyRules(suspect, suspectedKeys, fix)
	memory = SaveLoss(lost, f.topics)
	memory.Problem = loss.Problem
	return loss, suspect, memory
}

func topicRisk(code string, f Finding, when, fix string) status.Risk {
	if len(f.Topics) == 0 {
		return status.Risk{Code: code}
	}
	if slices.Contains(f.Topics, "") {
		f.Topics = nil // the whole volume
	}
	return status.Risk{Code: code, Topics: f.Topics, Problem: strings.Join(f.Rules, ", and ") + when, Fix: fix}
}

// withKeyRules adds the rules that endanger the encryption keys, and with them the whole volume.
func withKeyRules(risk status.Risk, rules []string, fix string) status.Risk {
	if len(rules) == 0 {
		return risk
	}
	problem := strings.Join(rules, ", and ") + ", including the encryption keys, which a recovery needs at any age"
	if risk.Problem != "" {
		problem = risk.Problem + "; " + problem
		fix = risk.Fix + "; for the keys, " + fix
	}
	return status.Risk{Code: risk.Code, Problem: problem, Fix: fix}
}
