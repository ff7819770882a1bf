package main

import (
	"context"
	"errors"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/mount/settings"
)

// topicFlag is the value of every --topic flag. It refuses an empty value, which would select all
// topics, and a second value, which would replace the first.
type topicFlag struct{ pattern *string }

func (f topicFlag) String() string { return *f.pattern }
func (f topicFlag) Type() string   { return "string" }

func (f topicFlag) Set(value string) error {
	switch {
	case value == "":
		return errors.New("the value is empty; give a topic or a pattern")
	case *f.pattern != "":
		return errors.New("the flag is repeated; run the command once for each topic or pattern")
	}
	*f.pattern = value
	return nil
}

// checkTopic fails if the mount has no topic of that name. It only warns if a pattern with wildcards
// matches nothing, because a script can run before its topics are created.
func (p *program) checkTopic(ctx context.Context, c *admin.Client, pattern string) error {
	if pattern == "" {
		return nil
	}
	s, err := c.Status(ctx, true)
	if err != nil {
		return err
	}
	var topics []string
	for _, t := range s.Topics {
		topics = append(topics, t.Name)
	}
	if settings.AnyMatches(pattern, topics) {
		return nil
	}
	err = settings.NoTopicError(s.Mountpoint, pattern, topics)
	if !strings.ContainsAny(pattern, "*?") {
		return err
	}
	p.warn(err.Error())
	return nil
}
