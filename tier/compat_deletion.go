package tier

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/keepdeleted"
	"github.com/tierfs/tierfs/internal/volume/segments"
)

// A Tombstone is an upload whose objects are pending deletion. Record is the upload's marker, with
// a size of 0 if only the tombstone's file name is known. Due is the end of the grace period.
type Tombstone = deletion.Tombstone

// Stored is the view of the volume for a sweep, which compares the store with the volume's markers.
//
// Deprecated: The name of the type is now [segments.SweepView].
type Stored = segments.SweepView

// Retire deletes the objects of tombstones from [Volume.Due], and then the tombstones.
//
// Deprecated: Use Collector.Collect of [Volume.Parts].
func (v *Volume) Retire(ctx context.Context, due []Tombstone) (int, error) {
	return v.parts.Collector.Collect(ctx, due)
}

// Deleted returns the keeper of the partitions that the broker has removed.
func (v *Volume) Deleted() *keepdeleted.Keeper { return v.parts.Deleted }

// Due returns at most limit tombstones whose grace period is over. See [deletion.Queue.Due].
func (v *Volume) Due(now time.Time, limit int) (due []Tombstone, next time.Time) {
	return v.parts.Deletions.Due(now, limit)
}

// RetireC receives when a tombstone may have become due.
//
// Deprecated: Use Deletions.C of [Volume.Parts].
func (v *Volume) RetireC() <-chan struct{} { return v.parts.Deletions.C() }

// Tombstones lists the uploads that are pending deletion. See [deletion.Queue.Pending].
func (v *Volume) Tombstones() []Tombstone { return v.parts.Deletions.Pending() }

// BuryOrphans writes tombstones for the given uploads that are orphans and whose objects are all
// older than before, by the store's clock.
//
// Deprecated: Use Sweeper.TombstoneOrphans of [Volume.Parts].
func (v *Volume) BuryOrphans(ctx context.Context, all []storefmt.Upload, before time.Time) (storefmt.OrphanResult, error) {
	return v.parts.Sweeper.TombstoneOrphans(ctx, all, before)
}

// Stored returns a view for one sweep.
//
// Deprecated: Use Sweeper.View of [Volume.Parts].
func (v *Volume) Stored() *Stored { return v.parts.Sweeper.View() }
