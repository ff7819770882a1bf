package seed

import (
	"context"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/marker"
)

// A Request describes a partition of other volumes that is to be seeded into this volume.
type Request struct {
	Name     string             // name of the partition's directory
	Shared   string             // key prefix of its objects, which are all shared
	Manifest *storefmt.Manifest // the manifest that another volume wrote
	// Sidecars returns the sidecar files of the segment with this index in Manifest.Records, by
	// suffix.
	Sidecars func(ctx context.Context, index int) (map[string][]byte, error)
	// Reserve is [Options.Reserve]. It may be nil.
	Reserve func(ctx context.Context, index int) (release func(), err error)
	// Urgent is closed when the broker waits for the directory. It may be nil.
	Urgent <-chan struct{}
	// OnSegment is called for each finished segment, possibly in parallel. It may be nil.
	OnSegment func()

	// Origins, if it is not nil, has the registry entry of each record. Only Shared and Shift are
	// used. Request.Shared then applies only to the partition's own uploads, and may be empty.
	Origins []storefmt.Registration
	// Copy is called for each record whose origin has no Shared. It puts the segment's objects under
	// the keys of to, and verifies them. It is not called if another replica has made the copy.
	Copy func(ctx context.Context, index int, to remote.Segment) error
	// CopySlots limits the copies of all requests that share it to its capacity. It may be nil.
	CopySlots chan struct{}
	// Local writes local segments into the directory before it is synced. It may be nil.
	Local func(o Options, dir int) error
	// Attach is set for the directory of an attach plan, whose Manifest has no topic id. Such a
	// partition is not tiered until the broker has written one.
	Attach backing.Attachment
	// Restore is set if the volume is being restored, and so has no broker. It excludes Copy and Prepared.
	Restore *Restoration
	// Prepared, if it is not nil, receives the complete directory, which then stays hidden.
	Prepared *Prepared
}

// A Restoration describes how a directory continues that of a lost disk. Only its shared markers get
// new incarnations. They also get new references, because a mount of the lost disk may still be
// running somewhere, and may release the old ones at any time.
type Restoration struct {
	// Incarnation is that of the lost directory, or zero.
	Incarnation marker.Incarnation
	// Private has the registry entries of the markers of private objects. It must not be nil.
	Private map[marker.Incarnation]storefmt.Registration
	// Released are the references of the lost directory that the new one makes unnecessary.
	Released []catalog.Reference
	// Write calls [Partition]. The Seeder does not add the directory to the segment table.
	Write func(m *storefmt.Manifest) error
}
