package settings

import (
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
)

// A rule that matches no topic is idle. A broker without topics has only those that can match none.
func TestIdleRules(t *testing.T) {
	var rules []config.Topic
	for _, name := range []string{"orders-*", "0/3", "1/*", "*", "3", "a|b"} {
		rules = append(rules, config.Topic{Name: name})
	}
	for _, c := range []struct {
		kind         layout.Kind
		topics, want []string
		advice       string
	}{
		{layout.Iggy, nil, []string{"orders-*", "3", "a|b"}, "STREAM/TOPIC"},
		{layout.Iggy, []string{"0/3"}, []string{"orders-*", "1/*", "3", "a|b"}, "STREAM/TOPIC"},
		{layout.Kafka, nil, []string{"a|b"}, "regular expression"},
		{layout.Kafka, []string{"3", "orders-eu"}, []string{"0/3", "1/*", "a|b"}, "regular expression"},
	} {
		broker, err := layout.Find(c.kind, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got, warnings := IdleRules(broker, rules, c.topics); !slices.Equal(got, c.want) || !strings.Contains(warnings[len(warnings)-1], c.advice) {
			t.Errorf("%s with %q: %q, want %q", c.kind, c.topics, warnings, c.want)
		}
	}
}
