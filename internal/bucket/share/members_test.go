package share

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

const groupDir = "p/" + bucket.SharedDir + "/cluster"

// Members discover each other. A member that has been silent for hours does not count. A member
// that has been silent for a week, or is gone permanently, is removed.
func TestMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b, c := newVolume(bucket.Plain(s), "p/a"), newVolume(bucket.Plain(s), "p/b"), newVolume(bucket.Plain(s), "p/c")
		announce := func(all ...*volume) {
			t.Helper()
			for _, v := range all {
				if err := v.Announce(t.Context(), groupDir); err != nil {
					t.Fatal(err)
				}
			}
		}
		want := func(others ...string) {
			t.Helper()
			if got := a.Others(); !slices.Equal(got, others) {
				t.Errorf("after %v the others are %q, not %q", time.Since(begunAt), got, others)
			}
		}
		announce(a)
		want()
		announce(b, c, a)
		want("p/b", "p/c")
		time.Sleep(memberTimeout + time.Minute)
		announce(b, a)
		want("p/b")
		time.Sleep(memberExpiry)
		announce(a)
		want()
		// p/b announced itself within the last week
		if keys := s.Keys(); !slices.Equal(keys, []string{MemberKey(groupDir, "p/a"), MemberKey(groupDir, "p/b")}) {
			t.Errorf("left: %v", keys)
		}
	})
}

var begunAt = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // start time of each synctest bubble
