package segments

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/volume/deletion"
)

// This file forwards released names to the types that own deletion, the housekeeping file and
// group membership.

// A Tombstone is an upload whose objects are pending deletion. Record is the upload's marker, with
// a size of 0 if only the tombstone's file name is known. Due is the end of the grace period.
type Tombstone = deletion.Tombstone

// Tombstones lists the uploads that are pending deletion. It omits those that the backup keeps.
func (v *Volume) Tombstones() []Tombstone { return v.deletions.Pending() }

// Due returns at most limit tombstones whose grace period is over. next is when another tombstone
// is due, or zero if there is no other.
func (v *Volume) Due(now time.Time, limit int) (due []Tombstone, next time.Time) {
	return v.deletions.Due(now, limit)
}

// RetireC receives when a tombstone may have become due.
func (v *Volume) RetireC() <-chan struct{} { return v.deletions.C() }

// Retire deletes the objects of tombstones from [Volume.Due], and then the tombstones. It returns
// how many tombstones it removed. It postpones an upload that a marker or an open file references,
// whose partition has a missing or quarantined segment, or that the store refuses to delete. It
// deletes nothing unless the store confirms that this mount owns the volume.
func (v *Volume) Retire(ctx context.Context, due []Tombstone) (int, error) {
	return v.collector.Collect(ctx, due)
}

// Housekeeping returns the persistent state of the volume's comparisons with the store.
func (v *Volume) Housekeeping() backing.Housekeeping { return v.housekeeping.read() }

// NoteHousekeeping durably changes the state that [Volume.Housekeeping] returns.
func (v *Volume) NoteHousekeeping(change func(*backing.Housekeeping)) error {
	return v.housekeeping.update(change)
}

// Announce publishes this volume's partitions to its group, and learns the other members and their
// partitions. It returns false if the volume shares nothing.
func (v *Volume) Announce(ctx context.Context) (bool, error) { return v.membership.announce(ctx) }

// GroupMembers returns the names of the group's other volumes, as of the last [Volume.Announce].
func (v *Volume) GroupMembers() []string { return v.membership.others() }

// Turn returns the stagger delay of a newly sealed segment: how long this volume leaves the upload
// to the other volumes that have the partition, unless the upload is urgent. It is 0 for the first
// volume in the order.
func (v *Volume) Turn(p *Partition, s Segment) time.Duration { return v.membership.staggerDelay(p, s) }
