package config

import (
	"slices"
	"testing"
)

// The default size applies to each partition, also where a rule inherits it. A rule's own size does
// not, even if it equals the default. The difference survives a reload and a takeover.
func TestSizeIsPerPartition(t *testing.T) {
	const (
		head     = "[retention]\ndefault_local_retention_size = \"9 GiB\"\n"
		inherits = "[[retention.topic]]\nname = \"a\"\n"
		owns     = "[[retention.topic]]\nname = \"a\"\nlocal_retention_size = \"9 GiB\"\n"
	)
	for _, step := range []struct {
		from, to string
		want     bool
	}{{owns, inherits, true}, {inherits, owns, false}, {"", owns, false}, {owns, "", true}} {
		from, to := load(t, head+step.from, nil), load(t, head+step.to, nil)
		changes := from.Changes(to, nil)
		if !slices.ContainsFunc(changes, func(c Change) bool { return c.Path == topicPath && c.From != c.To }) {
			t.Errorf("from %q to %q: the changes are %v", step.from, step.to, changes)
		}
		reloaded := from.With(to, changes, AtOnce)
		for name, c := range map[string]*Config{"loaded": to, "reloaded": reloaded, "taken over": load(t, string(reloaded.Encode()), nil)} {
			if a, other := c.SizeIsPerPartition("a"), c.SizeIsPerPartition("other"); a != step.want || !other {
				t.Errorf("from %q to %q, %s: %v, and %v without a rule", step.from, step.to, name, a, other)
			}
		}
	}
}
