package share

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// A member that has not announced itself for hours runs no orphan sweep, so it does not count.
func TestLeave(t *testing.T) {
	for silent, want := range map[time.Duration]bool{time.Hour: false, 3 * time.Hour: true} {
		synctest.Test(t, func(t *testing.T) {
			s, dir := sim.New(sim.Options{}), bucket.GroupDir("p", "c")
			put(s, MemberKey(dir, "other"))
			time.Sleep(silent)
			put(s, MemberKey(dir, "own"))
			if last, err := (&Group{Store: bucket.Plain(s), Volume: "own"}).Leave(t.Context(), dir); last != want || err != nil {
				t.Errorf("with a member that was silent for %v: last %v, %v", silent, last, err)
			}
		})
	}
}

// If two members leave at the same time, one finds that it is the last, even with stale listings.
func TestLeaveTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, dir := sim.WithFaults(sim.New(sim.Options{}), sim.Faults{Stale: 10 * time.Second}), bucket.GroupDir("p", "c")
		groups := []*Group{{Store: bucket.Plain(s), Volume: "a"}, {Store: bucket.Plain(s), Volume: "b"}}
		for _, g := range groups {
			if err := g.Announce(t.Context(), dir); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		var last [2]bool
		var both errgroup.Group
		for i, g := range groups {
			both.Go(func() (err error) {
				last[i], err = g.Leave(t.Context(), dir)
				return err
			})
		}
		if err := both.Wait(); err != nil || last == [2]bool{} {
			t.Errorf("last: %v, %v", last, err)
		}
	})
}
