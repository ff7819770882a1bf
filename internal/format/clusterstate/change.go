package clusterstate

import (
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/base/text"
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
	// Retention is the topic's at Before.
	Retention Retention `json:"retention"`

	Settings []Setting `json:"settings,omitempty"`
	// Cause is the first of the Settings that makes Kafka remove more records, or zero. Compacts is set
	// if it has turned compaction on for a topic with records.
	Cause    Setting `json:"cause,omitzero"`
	Compacts bool    `json:"compacts,omitempty"`

	// Had is the number of offsets in the topic at Before. Lost is the number that was removed from the
	// partitions that lost most of theirs.
	Had  int64 `json:"had"`
	Lost int64 `json:"lost,omitempty"`
	// Recurs is set if the topic is purged regularly. That is the case once the partition Witness has
	// lost its new records too, up to the offset Refilled.
	Recurs   bool  `json:"recurs,omitempty"`
	Witness  int32 `json:"witness,omitempty"`
	Refilled int64 `json:"refilled,omitempty"`
}

// Setting is a changed setting of a topic, whether its own or an inherited one.
type Setting struct {
	Name string `json:"name"`
	Old  string `json:"old"`
	New  string `json:"new"`
}

func (s Setting) String() string {
	return fmt.Sprintf("%s changed from %s to %s", s.Name, s.Old, s.New)
}

// Retention has the limits at which Kafka deletes a topic's records. A negative value is no limit.
type Retention struct {
	Age   time.Duration `json:"age_ns"`
	Bytes int64         `json:"bytes"`
}

// HasCause reports whether one of the changed settings makes Kafka remove more records.
func (c Change) HasCause() bool { return c.Cause != Setting{} }

// IsAccident reports whether the change has removed records in a way that needs the operator's
// attention.
func (c Change) IsAccident() bool { return c.Compacts || c.Lost > 0 && !c.Recurs }

// IsReported reports whether the change is an accident that can still be undone, or that is less
// than an hour old.
func (c Change) IsReported(now time.Time) bool {
	return c.IsAccident() && (now.Before(c.Until) || now.Sub(c.Seen) < time.Hour)
}

// String describes the change in a sentence that begins with the topic's name.
func (c Change) String() string {
	var parts []string
	if c.Lost > 0 {
		parts = append(parts, fmt.Sprintf("lost %s of its %s", humanize.Comma(c.Lost), human.Quantity(max(c.Had, c.Lost), "offset")))
	}
	if c.Compacts {
		parts = append(parts, "loses all but the last record of each key")
	}
	sentence := c.Topic + " " + strings.Join(parts, " and ")
	switch {
	case parts == nil:
		return c.Topic + " changed its settings"
	case c.Recurs:
		return sentence + ", as it does regularly"
	case c.HasCause():
		return sentence + " after " + c.Cause.String()
	}
	return sentence
}

// maxTopicName is the length of the longest name that Kafka accepts.
const maxTopicName = 249

// UndoFlags returns the flags with which `tierfs attach` brings the topic back as it was before the
// change, under another name. oldest is the time of its first record, or zero if that is unknown.
func (c Change) UndoFlags(cluster string, oldest, now time.Time) string {
	before := c.Before.UTC()
	suffix := before.Format("-20060102-1504")
	name := c.Topic[:min(len(c.Topic), maxTopicName-len(suffix))] + suffix
	flags := fmt.Sprintf("--cluster %s --topic %s --at %s --rename %[2]s=%[4]s",
		text.ShellQuote(cluster), text.ShellQuote(c.Topic), before.Format("2006-01-02T15:04:05.000Z"), text.ShellQuote(name))
	age := c.Retention.Age
	// An hour leaves the time to run the command, and to read the records.
	if age >= 0 && now.Add(time.Hour).Sub(before) > age {
		flags += " --topic-config retention.ms=-1"
		age = -1
	}
	if c.Retention.Bytes >= 0 || age >= 0 && now.Add(time.Hour).Sub(oldest) > age {
		flags += " --accept-retention"
	}
	return flags
}
