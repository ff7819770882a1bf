package lifecyclewatch

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Topic is a topic whose segments are uploaded.
type Topic struct {
	Name      string
	Retention time.Duration // valid if Known is set; math.MaxInt64 if records never expire by age
	Known     bool
	History   time.Duration // how long its objects stay in addition to the history of [Evaluate]
}

// Finding names the topics that rules endanger, and the rules. Both lists are sorted.
type Finding struct{ Topics, Rules []string }

// Evaluate compares rules with the retention of topics. history is how long objects stay in the store
// after Kafka has deleted their records.
//
// A rule that acts before a topic's retention ends is a loss. It is a doubt if the retention is
// unknown, if the rule may not apply, or if the rule only shortens the history.
func Evaluate(rules []objstore.LifecycleRule, topics []Topic, history time.Duration, now time.Time) (loss, suspect Finding) {
	for _, r := range rules {
		after := r.After
		text := r.String()
		if !r.Date.IsZero() {
			after = r.Date.Sub(now) // for an object that is uploaded now
		}
		for _, t := range topics {
			switch {
			case r.Done, t.Known && after < t.Retention && !r.Conditional:
				loss.add(t.Name, text)
			case !t.Known, after-history-t.History <= t.Retention:
				suspect.add(t.Name, text)
			}
		}
	}
	return loss.sorted(), suspect.sorted()
}

func (f *Finding) add(topic, rule string) {
	f.Topics, f.Rules = append(f.Topics, topic), append(f.Rules, rule)
}

func (f Finding) sorted() Finding {
	slices.Sort(f.Topics)
	slices.Sort(f.Rules)
	return Finding{slices.Compact(f.Topics), slices.Compact(f.Rules)}
}

// EvaluateKeys judges the rules that match key objects, which are needed for ever. It returns sorted
// descriptions of the rules.
//
// A key object that is archived already is a loss. Any other rule is a doubt: a running mount
// restores a deleted key object, and a transition often spares objects that are so small.
func EvaluateKeys(rules []objstore.LifecycleRule) (loss, suspect []string) {
	for _, r := range rules {
		if r.Done {
			loss = append(loss, r.String())
		} else {
			suspect = append(suspect, r.String())
		}
	}
	slices.Sort(suspect)
	return slices.Compact(loss), slices.Compact(suspect)
}
