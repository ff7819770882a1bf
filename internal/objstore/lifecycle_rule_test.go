package objstore

import "testing"

// A lifecycle rule counts if it can match a key below the prefix, not if only their names
// begin alike.
func TestTouches(t *testing.T) {
	for _, c := range []struct {
		below, prefix string
		want          bool
	}{
		{"", "tierfs", true}, {"tier", "tierfs", true}, {"tierfs", "tierfs", true}, {"tierfs/", "tierfs", true}, {"tierfs/v", "tierfs", true},
		{"tierfs2", "tierfs", false}, {"tierfs2/", "tierfs", false}, {"tierfs-old/", "tierfs", false}, {"x", "tierfs", false},
		{"", "", true}, {"x", "", true}, {"a", "a/b", true}, {"a/b/c", "a/b", true}, {"a/bc", "a/b", false},
	} {
		if got := (LifecycleRule{Prefix: c.below}).Touches(c.prefix); got != c.want {
			t.Errorf("a rule for %q and the prefix %q: %v", c.below, c.prefix, got)
		}
	}
}
