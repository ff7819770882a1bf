package groups

import "testing"

func TestQuota(t *testing.T) {
	q := NewQuota(16)
	q.Users = 2
	for i, c := range []struct {
		user   string
		growth int64
		want   bool
	}{
		{"ann", 17, false}, {"ann", 16, true}, {"ann", 1, false},
		{"bob", 3, false}, {"bob", 2, true}, {"bob", 1, false},
		{"bob's successor", 2, true}, {"a third", 1, false}, // the reserve has an end
		{"ann", 0, true}, {"ann", -10, true}, {"bob", 6, true},
	} {
		got := q.Allows(c.user, c.growth)
		if got != c.want {
			t.Fatalf("step %d: %d bytes for %s: got %v", i, c.growth, c.user, got)
		}
		if got {
			q.Add(c.user, c.growth)
		}
	}
}
