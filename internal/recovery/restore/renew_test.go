//go:build system

package restore

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/marker"
)

// sharedRestored restores a volume of shared segments into an empty directory, and returns the
// options for another restore there.
func sharedRestored(t *testing.T) Options {
	t.Helper()
	s := sim.New(sim.Options{})
	lost := replicatest.New(t, s, "lost", 2)
	lost.Upload()
	lost.WriteManifests()
	lost.Close()
	o := Options{Root: open(t, t.TempDir()), Store: bucket.Plain(s), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix, Volume: "lost", Explicit: true, TakeOver: true}
	mustRun(t, o)
	return o
}

// renews reports whether the next mount gives the first segment a new reference.
func renews(t *testing.T, o Options) bool {
	t.Helper()
	v, err := volume.Open(t.Context(), volume.Options{Root: o.Root, Store: o.Store, Prefix: o.Prefix, Share: membership.Sharing{Group: replicatest.Group, Prefix: o.Prefix, Wait: 1}})
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	p, _ := v.Table.PartitionOf(replicatest.Partition)
	reference := func() marker.RefID { return p.Segments()[0].Record.RefID }
	before := reference()
	if err := v.Renewer.Renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	return reference() != before
}

// Shared segments that a restore leaves unchanged get new references at the next mount, because the
// previous owner may release the old references. Seeded segments already have new references.
func TestKeptSegmentsGetNewReferences(t *testing.T) {
	for _, older := range []bool{false, true} {
		o := sharedRestored(t)
		if renews(t, o) {
			t.Error("holds that were just made are made again")
		}
		o.Older = older
		mustRun(t, o)
		if !renews(t, o) {
			t.Errorf("older %v: the old holds stay", older)
		}
	}
}
