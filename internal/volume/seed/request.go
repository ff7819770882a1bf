package seed

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/marker"
)

// A Mode says what a [Request] builds. The zero value is invalid.
type Mode string

// The modes of a request.
const (
	// ModeReplica gives a running broker a replica of an existing partition.
	ModeReplica Mode = "replica"
	// ModeAttach gives a running broker a partition of a topic that an attach plan will create.
	ModeAttach Mode = "attach"
	// ModePrepare builds a replica that stays hidden until the broker creates its directory.
	ModePrepare Mode = "prepare"
	// ModeRestore continues a directory of a lost disk, in a volume that has no broker yet.
	ModeRestore Mode = "restore"
)

// ErrInvalidRequest means that a [Request] is incomplete or contradicts itself.
var ErrInvalidRequest = errors.New("invalid request to seed a partition")

// A Request describes a partition of other volumes that is to be seeded into this volume.
type Request struct {
	Mode     Mode
	Name     string           // name of the partition's directory
	Shared   string           // key prefix of its objects, which are all shared
	Manifest *bucket.Manifest // the manifest that another volume wrote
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
	Origins []bucket.Registration
	// Copy is called for each record whose origin has no Shared. It puts the segment's objects under
	// the keys of to, and verifies them. It is not called if another replica has made the copy.
	Copy func(ctx context.Context, index int, to remote.Segment) error
	// CopySlots limits the copies of all requests that share it to its capacity. It may be nil.
	CopySlots chan struct{}
	// Local writes local segments into the directory before it is synced. It may be nil.
	Local func(o Options, dir int) error

	// Attach identifies the plan in ModeAttach. Manifest then has no topic id, and the partition is
	// not tiered until the broker has written one.
	Attach backing.Attachment
	// Prepared receives the hidden directory in ModePrepare.
	Prepared *Prepared
	// Restore describes the lost directory in ModeRestore, which excludes Copy and Local.
	Restore *Restoration
}

// validate fails if the request lacks what its mode needs, or has what belongs to another mode.
func (r Request) validate() error {
	for _, field := range []struct {
		name  string
		mode  Mode
		isSet bool
	}{
		{"Attach", ModeAttach, r.Attach.Plan != ""},
		{"Prepared", ModePrepare, r.Prepared != nil},
		{"Restore", ModeRestore, r.Restore != nil},
	} {
		if r.Mode == field.mode && !field.isSet {
			return r.invalid("needs " + field.name)
		}
		if r.Mode != field.mode && field.isSet {
			return r.invalid("excludes " + field.name)
		}
	}

	switch {
	case r.Manifest == nil:
		return r.invalid("needs Manifest")
	case r.Origins != nil && len(r.Origins) != len(r.Manifest.Records):
		return r.invalid("needs one origin for each segment")
	case r.Mode != ModeRestore:
		return nil
	case r.Restore.Private == nil || r.Restore.Write == nil:
		return r.invalid("needs Restore.Private and Restore.Write")
	case r.Copy != nil || r.Local != nil: // a restore would not call them, and so omit their data
		return r.invalid("excludes Copy and Local")
	}
	return nil
}

func (r Request) invalid(problem string) error {
	return fmt.Errorf("%s: %w: mode %q %s", r.Name, ErrInvalidRequest, r.Mode, problem)
}

// A Restoration describes how a directory continues that of a lost disk. Only its shared markers get
// new incarnations. They also get new references, because a mount of the lost disk may still be
// running somewhere, and may release the old ones at any time.
type Restoration struct {
	// Incarnation is that of the lost directory, or zero.
	Incarnation marker.Incarnation
	// Private has the registry entries of the markers of private objects. It must not be nil.
	Private map[marker.Incarnation]bucket.Registration
	// Released are the references of the lost directory that the new one makes unnecessary.
	Released []catalog.Reference
	// Write calls [Partition]. The Seeder does not add the directory to the segment table.
	Write func(m *bucket.Manifest) error
}
