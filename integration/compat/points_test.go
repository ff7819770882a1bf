//go:build nightly

package compat

import (
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/format/storefmt"
)

// Version 0.3.0 finds the group offsets in a bucket with recovery points, and leaves the points alone.
func TestOldBinaryIgnoresRecoveryPoints(t *testing.T) {
	old := fixture.BinaryOfCommit(t, release030)
	t.Parallel()
	store := fixture.FSStore(t)
	s := fixture.StartSite(t, fixture.BackupOptions(store, "own"), "own")
	orders := s.Create("orders", 1, 0)
	s.Write("orders", orders, false, 60)
	committed := s.SavedRead("billing", "orders", orders, 20)

	file, err := s.Daemon.DoWith(s.Ctx, old, s.AttachArgs(store, "own", "--rename", "orders=copy", "--generate")...)
	s.Must(err)
	plan, err := attachplan.Parse([]byte(file))
	s.Must(err)
	if len(plan.Groups) != 1 || plan.Groups[0].Offsets[0].Offset != committed[0] || len(plan.Incomplete) > 0 {
		t.Errorf("the group has committed %v, and the plan is:\n%s", committed, file)
	}

	volume := s.Status().Volume
	s.Must(s.Kill())
	copied := fixture.FSStore(t) // the fixture checks the original at the end
	fixture.RunIn(t, store.Root, fmt.Sprintf("cp -a . %q", copied.Root))
	points, err := copied.Objects("/"+storefmt.PointsDir+"/", "")
	s.Must(err)
	fixture.RunIn(t, copied.Root, "find . -type f -exec touch -d '1 hour ago' {} +") // the heartbeat has expired
	_, err = s.Daemon.DoWith(s.Ctx, old, "gc", "--from", copied.URL(), "--yes", "--volume-is-gone", volume, volume)
	s.Must(err)
	left, err := copied.Objects("/"+storefmt.PointsDir+"/", "")
	s.Must(err)
	fixture.Unchanged(t, points, left)
	if len(points) == 0 {
		t.Error("the store had no recovery points")
	}
}
