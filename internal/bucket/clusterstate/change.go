package clusterstate

import (
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/human"
)

// Change says that a topic has changed its settings, or has suddenly lost records. It covers the
// events of a few minutes, because the brokers apply retention at different times.
type Change struct {
	Topic   string `json:"topic"`
	TopicID string `json:"topic_id"`
	// Before is when the last point before the change ended, and Read is when its state was captured.
	// Nothing was removed before Read. Seen is when the next point ended.
	Before time.Time `json:"before"`
	Read   time.Time `json:"read"`
	Seen   time.Time `json:"seen"`
	// Until is Read plus the topic's history. It follows the writer's settings until it has passed.
	Until time.Time `json:"until"`
	// Verified is when the writer has last searched the store for the records of an accident, or zero.
	// Missing is set if it has not found them all.
	Verified time.Time `json:"verified,omitzero"`
	Missing  bool      `json:"missing,omitempty"`

	Settings []Setting `json:"settings,omitempty"`
	// Cause is the setting that makes Kafka remove more records, or zero. It is among the Settings of
	// this change or of an earlier one. Compacts is set if it has turned compaction on for a topic with
	// records.
	Cause    Setting `json:"cause,omitzero"`
	Compacts bool    `json:"compacts,omitempty"`

	// Had is the number of offsets in the topic at Before. Lost is the number that was removed from the
	// partitions that lost most of theirs.
	Had  int64 `json:"had"`
	Lost int64 `json:"lost,omitempty"`
	// Truncated is set if the end of the partition Witness has fallen.
	Truncated bool `json:"truncated,omitempty"`
	// Repeats counts how often the topic was refilled and purged again. The next repeat is when the
	// partition Witness has lost its new records too, up to the offset Refilled.
	Repeats  int   `json:"repeats,omitempty"`
	Witness  int32 `json:"witness,omitempty"`
	Refilled int64 `json:"refilled,omitempty"`
	// Unread is set if a partition has lost records that a group had not read, or that no group had read.
	Unread bool `json:"unread,omitempty"`
}

// MergeWindow is how long a change takes further events. Each broker applies retention once in five
// minutes.
const MergeWindow = 15 * time.Minute

// Setting is a changed setting of a topic, whether its own or an inherited one.
type Setting struct {
	Name string `json:"name"`
	Old  string `json:"old"`
	New  string `json:"new"`
}

func (s Setting) String() string {
	return fmt.Sprintf("%s changed from %s to %s", s.Name, s.Old, s.New)
}

// HasCause reports whether one of the changed settings makes Kafka remove more records.
func (c Change) HasCause() bool { return c.Cause != Setting{} }

// Corrects reports whether the change only takes back the cause of an earlier one that can still be
// undone. A correction can be a cause itself, as when cleanup.policy returns from compact to delete.
func (c Change) Corrects(earlier Change) bool {
	reverts := c.HasCause() && c.Cause.Name == earlier.Cause.Name && c.Cause.New == earlier.Cause.Old
	follows := c.Before.After(earlier.Before) && c.Before.Before(earlier.Until)
	return reverts && follows && c.Lost == 0
}

// Recurs reports whether the topic is regularly purged of records that its groups have read. One repeat may be
// the same mistake again.
func (c Change) Recurs() bool { return c.Repeats >= 2 && !c.Unread }

// IsAccident reports whether the change has removed records in a way that needs the operator's
// attention.
func (c Change) IsAccident() bool { return c.Compacts || (c.Lost > 0 && !c.Recurs()) }

// IsReported reports whether the change is an accident that can still be undone, or that is less
// than an hour old.
func (c Change) IsReported(now time.Time) bool {
	return c.IsAccident() && (now.Before(c.Until) || now.Sub(c.Seen) < time.Hour)
}

// String describes the change in a sentence that begins with the topic's name.
func (c Change) String() string {
	var parts []string
	if c.Lost > 0 {
		parts = append(parts,
			fmt.Sprintf("lost %s of its %s", humanize.Comma(c.Lost), human.Quantity(max(c.Had, c.Lost), "offset")))
	}
	if c.Compacts {
		parts = append(parts, "loses all but the last record of each key")
	}
	sentence := c.Topic + " " + strings.Join(parts, " and ")
	switch {
	case parts == nil:
		return c.Topic + " changed its settings"
	case c.Truncated:
		return sentence + " when a log was truncated or removed"
	case c.Recurs():
		return sentence + ", as it does regularly"
	case c.HasCause():
		return sentence + " after " + c.Cause.String()
	}
	return sentence
}

// maxTopicName is the length of the longest name that Kafka accepts.
const maxTopicName = 249

// UndoCommand returns the shell command that brings a topic back as it was before a change, under another
// name. The copy has no retention: the point may have the wrong one already, and the right one would
// delete the records that have aged since. It has no group offsets, which Kafka refuses while the
// original's consumers run.
func (c Change) UndoCommand(a human.Advice, cluster string) string {
	before := c.Before.UTC()
	suffix := before.Format("-20060102-150405")
	name := c.Topic[:min(len(c.Topic), maxTopicName-len(suffix))] + suffix
	quote := human.ShellQuote
	return fmt.Sprintf("tierfs attach %s %s --cluster %s --topic %s --at %s --rename %s=%s "+
		"--topic-config retention.ms=-1 --topic-config retention.bytes=-1 --skip-groups",
		a.From(), a.Brokers(), quote(cluster), quote(c.Topic), before.Format("2006-01-02T15:04:05.000Z"), quote(c.Topic), quote(name))
}
