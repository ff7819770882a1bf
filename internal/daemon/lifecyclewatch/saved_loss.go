package lifecyclewatch

import (
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// maxTopicBytes limits the names in a [SavedLoss], which has to fit into a state file.
const maxTopicBytes = 32 << 10

// ObservedRule is a rule that the response for an object has shown.
type ObservedRule struct {
	Key  string                 `json:"key"`
	Rule objstore.LifecycleRule `json:"rule"`
}

// Evidence is what the store has told a mount about its rules.
type Evidence struct {
	Read     []objstore.LifecycleRule `json:"read,omitempty"` // from the bucket's configuration
	Observed []ObservedRule           `json:"witnesses,omitempty"`
	OfKeys   []objstore.LifecycleRule `json:"of_keys,omitempty"` // from the responses for key objects
}

// SavedLoss is what a later daemon needs to keep a known loss in force until the store or Kafka
// refutes it. The zero value means that there is no loss.
type SavedLoss struct {
	Evidence
	Problem string `json:"problem"`
	// Retention is the longest known retention of the endangered topics, or 0. It applies to Topics,
	// or to all topics if there are too many to list.
	Retention time.Duration `json:"retention_ns,omitempty"`
	Topics    []string      `json:"topics,omitempty"`
}

// SaveLoss returns the memory of the retention of those topics that a loss names.
func SaveLoss(loss Finding, topics []Topic) (m SavedLoss) {
	for _, t := range topics {
		_, endangered := slices.BinarySearch(loss.Topics, t.Name)
		if endangered && t.Known {
			m.Topics = append(m.Topics, t.Name)
			m.Retention = max(m.Retention, t.Retention)
		}
	}
	slices.Sort(m.Topics)
	m.Topics = slices.Compact(m.Topics)
	if len(strings.Join(m.Topics, `","`)) > maxTopicBytes {
		m.Topics = nil
	}
	return m
}

// ApplyTo gives a topic its remembered retention, unless Kafka has reported the current one.
func (m SavedLoss) ApplyTo(t Topic) Topic {
	_, listed := slices.BinarySearch(m.Topics, t.Name)
	applies := listed || len(m.Topics) == 0
	if t.Known || m.Retention == 0 || !applies {
		return t
	}
	return Topic{Name: t.Name, Retention: m.Retention, Known: true}
}
