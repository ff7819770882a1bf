package attach

import (
	"strings"
	"testing"
	"testing/synctest"
)

func TestScopedFlags(t *testing.T) {
	short := map[string]string{retentionMs: "1000"}
	unknown := func(s *lostCluster, c *fakeCluster) {
		s.state.Topics[1].Configs["segment.bytes"] = "2000000"
		c.unknown = "segment.bytes"
	}
	for name, test := range map[string]struct {
		change  func(*lostCluster, *fakeCluster)
		configs map[string]string
		scoped  Scoped
		want    []string // with "!" for what must be absent
	}{
		"a setting": {nil, map[string]string{retentionMs: "-1"}, Scoped{Configs: []ScopedConfig{{"u*", retentionMs, "7"}, {"users", retentionMs, "8"}}},
			[]string{"retention.ms:-1 segment.bytes", "retention.ms:8]"}},
		"a setting that the target refuses": {unknown, nil, Scoped{Configs: []ScopedConfig{{"users", "segment.bytes", "1"}}},
			[]string{"left out users: the target cluster refuses", "topic copy"}},
		"retention":           {nil, short, Scoped{AcceptRetention: []string{"orders"}}, []string{"!left out", "copy: with retention.ms=1000"}},
		"another's retention": {nil, short, Scoped{AcceptRetention: []string{"users"}}, []string{"left out copy: with retention.ms=1000"}},
		"retention of one of two": {nil, map[string]string{cleanupPolicy: "delete", retentionBytes: "0"}, Scoped{AcceptRetention: []string{"orders"}},
			[]string{"topic copy", "left out users: with retention.bytes=0"}},
		"a gap":                  {loseSegment, nil, Scoped{AcceptLoss: []string{"ord*"}}, []string{"copy-0 5-10 of 30"}},
		"another's gap":          {loseSegment, nil, Scoped{AcceptLoss: []string{"users"}}, []string{"left out copy"}},
		"a lost setting":         {unknown, nil, Scoped{AcceptLoss: []string{"users"}}, []string{"incomplete: copy: segment.bytes", "\nusers: segment.bytes"}},
		"a loss of the cluster":  {func(s *lostCluster, _ *fakeCluster) { s.state = nil }, nil, Scoped{AcceptLoss: []string{"*"}}, []string{"incomplete: the store has no saved"}},
		"the name in the target": {nil, nil, Scoped{AcceptLoss: []string{"copy"}}, []string{`error: --accept-loss-for: no selected topic matches "copy"`}},
		"a setting for no topic": {nil, nil, Scoped{Configs: []ScopedConfig{{"x", "a", "b"}}}, []string{"error: --topic-config: no selected"}},
		"retention of no topic":  {nil, nil, Scoped{AcceptRetention: []string{"x"}}, []string{"error: --accept-retention-for: no selected"}},
	} {
		t.Run(name, func(t *testing.T) {
			s, c := newLostCluster(t), newCluster(t, 1, 1)
			if test.change != nil {
				test.change(s, c)
			}
			o := s.options(t)
			o.Rename, o.TopicConfigs, o.Scoped = map[string]string{"orders": "copy"}, test.configs, test.scoped
			proposal, err := Generate(t.Context(), c.target(), o)
			got := describe(proposal, err)
			for _, want := range test.want {
				if text, absent := strings.CutPrefix(want, "!"); strings.Contains(got, text) == absent {
					t.Errorf("want %q in:\n%s", want, got)
				}
			}
			if err == nil {
				must(0, proposal.Plan.Validate())
			}
		})
	}
}

// A repeat applies the flags to the topics that the first run has created.
func TestRepeatWithScopedFlags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		c.unknown = "segment.bytes"
		for _, pattern := range []string{"users", "users", "orders"} {
			o.Scoped.AcceptLoss = []string{pattern}
			if report := must(c.run(t.Context(), o)); report.Complete != (pattern == "orders") {
				t.Errorf("for %s: %+v", pattern, report)
			}
		}
		o.Scoped.Configs = []ScopedConfig{{"users", retentionMs, "-1"}}
		if got := must(c.run(t.Context(), o)).Problems; len(got) != 1 || !strings.HasPrefix(got[0], "users: the topic already existed") {
			t.Errorf("got %q", got)
		}
	})
}
