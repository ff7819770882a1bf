package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/layout"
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
		must(t, err)
		if got, warnings := idleRules(broker, rules, c.topics); !slices.Equal(got, c.want) || !strings.Contains(warnings[len(warnings)-1], c.advice) {
			t.Errorf("%s with %q: %q, want %q", c.kind, c.topics, warnings, c.want)
		}
	}
}

// The log, status, reload and evict warn about a pattern that matches nothing, and still succeed.
func TestUnmatchedPatternsWarn(t *testing.T) {
	w := newWorld(t, 2)
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	rule := func(name string) {
		replaceFile(t, file, fmt.Appendf(nil, "[[retention.topic]]\nname = %q\ntiered_storage = false\n", name))
	}
	says := func(want string, args ...string) {
		t.Helper()
		if r := w.run(append(args, w.source)...); r.code != 0 || !strings.Contains(r.stdout+r.stderr, want) {
			t.Errorf("%s: exit status %d, and no %q in\n%s%s", args, r.code, want, r.stdout, r.stderr)
		}
	}
	rule("ordres")
	w.mount("--config", file)
	w.daemon.await(t, "a topic rule has no effect", 1)
	says(`"ordres" in [[retention.topic]] matches no topic (did you mean "orders"?)`, "status")
	rule("orders.*")
	says(`did you mean "orders*"?`, "reload")
	w.daemon.await(t, "a topic rule has no effect", 2)
	says(`no topic matches "nosuch*"`, "evict", "--topic", "nosuch*")
	w.fails(1, []string{`each of ["a" "b"]`}, "evict", "--topic", "a|b", w.source)
	replaceFile(t, file, []byte("[[retention.topic]]\nname = '*'\nlocal_retention_size = 50\n[[retention.topic]]\nname = 'orders'\n"))
	says(`put it before the rule for "*"`, "reload")
	says(`write "50 GiB"`, "reload")
	rule("orders")
	if r := w.run("reload", w.source); r.stderr != "" || len(w.status().IdleRules) > 0 {
		t.Errorf("a rule that matches is reported: %s", r.stderr)
	}
	w.stop()
}
