package config

import (
	"slices"
	"strconv"
	"strings"
)

// TopicFilter selects the topics that match any of its patterns; see [Match]. An empty filter
// selects all topics.
type TopicFilter []string

// separator joins the patterns in the field Topic of a request; see package admin. Neither an
// argument nor a file name can contain it.
const separator = "\x00"

// DecodeTopicFilter returns the filter in the field Topic of a request to the daemon.
func DecodeTopicFilter(field string) TopicFilter {
	if field == "" {
		return nil
	}
	return strings.Split(field, separator)
}

// Encode is the inverse of [DecodeTopicFilter].
func (f TopicFilter) Encode() string { return strings.Join(f, separator) }

// Match reports whether the filter selects a topic.
func (f TopicFilter) Match(topic string) bool {
	return len(f) == 0 || slices.ContainsFunc(f, func(pattern string) bool { return Match(pattern, topic) })
}

// HasWildcard reports whether one of the patterns is not an exact name.
func (f TopicFilter) HasWildcard() bool { return strings.ContainsAny(f.Encode(), "*?") }

// Func returns [TopicFilter.Match], or nil for an empty filter.
func (f TopicFilter) Func() func(topic string) bool {
	if len(f) == 0 {
		return nil
	}
	return f.Match
}

// Unmatched returns the patterns that match none of the topics.
func (f TopicFilter) Unmatched(topics []string) TopicFilter {
	return slices.DeleteFunc(slices.Clone(f), func(pattern string) bool {
		return slices.ContainsFunc(topics, TopicFilter{pattern}.Match)
	})
}

// String returns the filter as flags, for messages.
func (f TopicFilter) String() string {
	var flags []string
	for _, pattern := range f {
		flags = append(flags, "--topic "+strconv.Quote(pattern))
	}
	return strings.Join(flags, " ")
}
