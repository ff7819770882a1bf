package main

import (
	"errors"
	"slices"

	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/internal/config"
)

// addTopicFlag adds --topic. usage must contain the placeholder `GLOB`.
func addTopicFlag(flags *pflag.FlagSet, filter *config.TopicFilter, usage string) {
	flags.Var(topicFlag{filter}, "topic", usage+"; can be repeated")
}

// topicFlag is the value of every --topic flag. It refuses an empty value, which would select all
// topics.
type topicFlag struct{ filter *config.TopicFilter }

func (f topicFlag) String() string { return f.filter.String() }
func (f topicFlag) Type() string   { return "string" }

// GetSlice tells cobra to offer the flag again in a completion.
func (f topicFlag) GetSlice() []string { return *f.filter }

// Set implements pflag.Value.
func (f topicFlag) Set(value string) error {
	if value == "" {
		return errors.New("the value is empty; give a topic or a pattern")
	}
	if !slices.Contains(*f.filter, value) {
		*f.filter = append(*f.filter, value)
	}
	return nil
}
