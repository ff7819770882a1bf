package tier

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/volume/segments"
)

// Upload is an upload in flight.
type Upload = segments.Upload

// UploadObject is one object of an upload.
type UploadObject = segments.UploadObject

// A Pace limits the rate of a transfer.
type Pace = segments.Pace

// Refused is the error of an operation whose conditions are not met.
type Refused = segments.Refused

// Proof is a sealed segment that is durable and verified, together with the checksums and offsets
// that its upload needs.
//
// Deprecated: The name of the type is now [segments.Verified].
type Proof = segments.Verified

// NotWhole reports that a sealed segment failed verification, because it is corrupt or has an
// unknown format.
//
// Deprecated: The name of the type is now [segments.VerificationError].
type NotWhole = segments.VerificationError

// These are the reasons why a segment is not uploaded or not evicted.
const (
	ReasonActive     = segments.ReasonActive
	ReasonArchived   = segments.ReasonArchived
	ReasonBounds     = segments.ReasonBounds
	ReasonChanged    = segments.ReasonChanged
	ReasonEmpty      = segments.ReasonEmpty
	ReasonFloor      = segments.ReasonFloor
	ReasonGone       = segments.ReasonGone
	ReasonHiddenFile = segments.ReasonHiddenFile
	ReasonHiddenName = segments.ReasonHiddenName
	ReasonKey        = segments.ReasonKey
	ReasonLinked     = segments.ReasonLinked
	ReasonLost       = segments.ReasonLost
	ReasonNotYet     = segments.ReasonNotYet
	ReasonQuarantine = segments.ReasonQuarantine
	ReasonRemote     = segments.ReasonRemote
	ReasonRenewing   = segments.ReasonRenewing
	ReasonTooLarge   = segments.ReasonTooLarge
	ReasonUploaded   = segments.ReasonUploaded
	ReasonWriting    = segments.ReasonWriting
)

// These reasons have been renamed.
const (
	// Deprecated: The name of the constant is now [segments.ReasonUnreachable].
	ReasonAway = segments.ReasonUnreachable
	// Deprecated: The name of the constant is now [segments.ReasonTieringOff].
	ReasonLeft = segments.ReasonTieringOff
	// Deprecated: The name of the constant is now [segments.ReasonMarkerPath].
	ReasonNoPlace = segments.ReasonMarkerPath
	// Deprecated: The name of the constant is now [segments.ReasonUnverified].
	ReasonNotWhole = segments.ReasonUnverified
	// Deprecated: The name of the constant is now [segments.ReasonSidecar].
	ReasonSideFile = segments.ReasonSidecar
	// Deprecated: The name of the constant is now [segments.ReasonStartFile].
	ReasonStart = segments.ReasonStartFile
	// Deprecated: The name of the constant is now [segments.ReasonDirtyPages].
	ReasonUnsent = segments.ReasonDirtyPages
)

// RepairCopies examines the segments whose upload has made a read fail. See
// [segments.Repairer.Repair].
func (v *Volume) RepairCopies(ctx context.Context, now time.Time) time.Time {
	return v.parts.Repairer.Repair(ctx, now)
}

// AskAgain ends the backoff, so that the next eviction sends a request even if the store has just
// failed.
//
// Deprecated: Use StoreCheck.EndBackoff of [Volume.Parts].
func (v *Volume) AskAgain() { v.parts.StoreCheck.EndBackoff() }

// StoreAway returns the error of the last eviction that could not reach the store.
//
// Deprecated: Use StoreCheck.Err of [Volume.Parts].
func (v *Volume) StoreAway() error { return v.parts.StoreCheck.Err() }

// BringBack rehydrates a segment at an operator's request.
//
// Deprecated: Use Transfers.RehydrateOnRequest of [Volume.Parts].
func (v *Volume) BringBack(ctx context.Context, f *File, pace Pace) error {
	return v.parts.Transfers.RehydrateOnRequest(ctx, f, pace)
}

// Evict removes the local copy of an uploaded segment. See [segments.Transfers.Evict].
func (v *Volume) Evict(ctx context.Context, p *Partition, s Segment) error {
	return v.parts.Transfers.Evict(ctx, p, s)
}

// GiveUpObject takes an uploaded segment back to the state Local.
//
// Deprecated: Use Transfers.DiscardUpload of [Volume.Parts].
func (v *Volume) GiveUpObject(f *File) error { return v.parts.Transfers.DiscardUpload(f) }

// OnLeave sets the function that makes the kernel forget the attributes of an inode.
//
// Deprecated: Use Transfers.OnEvicting of [Volume.Parts].
func (v *Volume) OnLeave(f func(handle.Handle) bool) { v.parts.Transfers.OnEvicting(f) }

// Prepare verifies a sealed segment and writes the intent of its upload. See
// [segments.Transfers.Prepare].
func (v *Volume) Prepare(ctx context.Context, p *Partition, s Segment) (*Upload, error) {
	return v.parts.Transfers.Prepare(ctx, p, s)
}

// Prove prepares a sealed segment for upload.
//
// Deprecated: Use Transfers.Verify of [Volume.Parts].
func (v *Volume) Prove(ctx context.Context, p *Partition, s Segment) (*Proof, error) {
	return v.parts.Transfers.Verify(ctx, p, s)
}

// Rehydrate downloads a remote segment into its backing file, and verifies all of the data against
// the marker. See [segments.Transfers.Rehydrate].
func (v *Volume) Rehydrate(ctx context.Context, f *File) error {
	return v.parts.Transfers.Rehydrate(ctx, f)
}

// Turn returns the stagger delay of a newly sealed segment: how long this volume leaves the upload
// to the other volumes that have the partition, unless the upload is urgent.
//
// Deprecated: Use Transfers.StaggerDelay of [Volume.Parts].
func (v *Volume) Turn(p *Partition, s Segment) time.Duration {
	return v.parts.Transfers.StaggerDelay(p, s)
}
