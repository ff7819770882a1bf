package tier

import (
	"context"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
)

// Attached is the view of the volume for `tierfs attach`.
type Attached = seed.Attached

// AttachedDir is a directory in the root that was built for an attach plan.
type AttachedDir = seed.AttachedDir

// Held is a set of markers whose shared objects the volume references, but that no segment has yet
// because the partition's directory is still being built.
//
// Deprecated: The name of the type is now [seed.References].
type Held = seed.References

// A Planting describes a partition of other volumes that is to be seeded into this volume.
//
// Deprecated: Use [seed.Request].
type Planting struct {
	Name     string             // name of the partition's directory
	Shared   string             // key prefix of its objects, which are all shared
	Manifest *storefmt.Manifest // the manifest that another volume wrote
	// Beside returns the sidecar files of the segment with this index in Manifest.Records, by suffix.
	Beside func(ctx context.Context, record int) (map[string][]byte, error)
	// Planted is called for each finished segment, possibly in parallel. It may be nil.
	Planted func()

	// Origins, if it is not nil, has the registry entry of each record. Only Shared and Shift are
	// used. Planting.Shared then applies only to the partition's own uploads, and may be empty.
	Origins []storefmt.Registration
	// Copy is called for each record whose origin has no Shared. It puts the segment's objects under
	// the keys of to, and verifies them. It is not called if another replica has made the copy.
	Copy func(ctx context.Context, record int, to remote.Segment) error
	// Local writes local segments into the directory before it is synced. It may be nil.
	Local func(o seed.Options, dir int) error
	// Attach is set for the directory of an attach plan, whose Manifest has no topic id. Such a
	// partition is not tiered until the broker has written one.
	Attach backing.Attachment
}

// Plant seeds a partition from the objects of other volumes, so that a running broker finds the
// data when the partition is assigned to it.
//
// Deprecated: Use Seeder.Seed of [Volume.Parts].
func (v *Volume) Plant(ctx context.Context, p Planting) error {
	mode := seed.ModeReplica
	if p.Attach.Plan != "" {
		mode = seed.ModeAttach
	}

	return v.parts.Seeder.Seed(ctx, seed.Request{
		Mode: mode,
		Name: p.Name, Shared: p.Shared, Manifest: p.Manifest, Sidecars: p.Beside, OnSegment: p.Planted,
		Origins: p.Origins, Copy: p.Copy, Local: p.Local, Attach: p.Attach,
	})
}

// Attached returns the view of the directories that [Volume.Plant] has built for attach plans. See
// [seed.Seeder.Attached].
func (v *Volume) Attached() Attached { return v.parts.Seeder.Attached() }

// CanPlant returns nil if partitions can be seeded into the volume now, and otherwise an error that
// says why not.
//
// Deprecated: Use Seeder.Check of [Volume.Parts].
func (v *Volume) CanPlant(ctx context.Context) error { return v.parts.Seeder.Check(ctx) }

// GiveBack releases, after the grace period, references that the volume took before it was restored.
//
// Deprecated: Use Seeder.Release of [Volume.Parts].
func (v *Volume) GiveBack(records []marker.Marker) error {
	return v.parts.Seeder.Release(records)
}

// Hold takes a reference on each shared object of the given markers.
//
// Deprecated: Use Seeder.Reference of [Volume.Parts].
func (v *Volume) Hold(ctx context.Context, records []marker.Marker) (*Held, error) {
	return v.parts.Seeder.Reference(ctx, records)
}

// Register durably adds an incarnation to the registry. See [seed.Seeder.Register].
func (v *Volume) Register(inc marker.Incarnation, reg storefmt.Registration) error {
	return v.parts.Seeder.Register(inc, reg)
}

// OnNames sets the function that is called when names in the backing directory have changed without
// the kernel's knowledge. See [seed.Tracker.OnNames].
func (v *Volume) OnNames(f func()) { v.parts.Tracker.OnNames(f) }

// Unopened reports whether a directory was seeded and no broker has opened it yet, so that it may
// be rolled back. See [seed.Tracker.Unopened].
func (v *Volume) Unopened(dir handle.Handle) bool { return v.parts.Tracker.Unopened(dir) }
