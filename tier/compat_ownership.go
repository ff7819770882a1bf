package tier

import (
	"context"

	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// ErrNotOwner reports that another instance owns the volume, that the backing directory was rolled
// back, or that the options differ from the volume's location. Such a mount serves reads, but
// does not upload, evict or delete. The cause may be temporary, so the caller checks periodically.
var ErrNotOwner = ownership.ErrNotOwner

// Identity identifies a volume and its current mount. No part of it comes from the broker.
type Identity = ownership.Identity

// SignInterval is how often the owner of a volume must call [Volume.GiveSign].
//
// Deprecated: The name of the constant is now [ownership.HeartbeatInterval].
const SignInterval = ownership.HeartbeatInterval

// Sharing configures the group of volumes among which identical segments are deduplicated.
type Sharing = membership.Sharing

// ShareByCluster is the value of [Sharing.Group] that selects the id of the broker's cluster as the
// group.
const ShareByCluster = membership.ByCluster

// AnnounceInterval is how often [Volume.Announce] has to be called.
const AnnounceInterval = membership.AnnounceInterval

// Announce publishes this volume's partitions to its group, and learns the other members and their
// partitions. See [membership.Member.Announce].
func (v *Volume) Announce(ctx context.Context) (bool, error) {
	return v.parts.Member.Announce(ctx)
}

// GroupMembers returns the names of the group's other volumes, as of the last [Volume.Announce].
// See [membership.Member.Others].
func (v *Volume) GroupMembers() []string { return v.parts.Member.Others() }

// ShareGroup returns the name of the group with which the volume shares its new uploads, or "" if
// it does not share them. See [membership.Member.GroupName].
func (v *Volume) ShareGroup() string { return v.parts.Member.GroupName() }

// SharePrefix returns the [Sharing.Prefix] with which the volume was opened.
func (v *Volume) SharePrefix() string { return v.parts.Member.Sharing.Prefix }

// CheckOwner verifies that the store names this mount as the volume's owner. See
// [ownership.Manager.Check].
func (v *Volume) CheckOwner(ctx context.Context) error { return v.parts.Owner.Check(ctx) }

// GiveLastSign writes the last heartbeat of a mount, however recent the previous one is.
//
// Deprecated: Use Owner.FinalHeartbeat of [Volume.Parts].
func (v *Volume) GiveLastSign(ctx context.Context) error {
	return v.parts.Owner.FinalHeartbeat(ctx)
}

// GiveSign runs [Volume.CheckOwner], and then writes a heartbeat unless the previous one is recent.
//
// Deprecated: Use Owner.Heartbeat of [Volume.Parts].
func (v *Volume) GiveSign(ctx context.Context) error { return v.parts.Owner.Heartbeat(ctx) }

// Identity returns the volume's identity. See [ownership.Manager.Identity].
func (v *Volume) Identity() Identity { return v.parts.Owner.Identity() }

// IsClone reports whether the volume is a fork or the rehearsal of a restore. See
// [ownership.Manager.IsClone].
func (v *Volume) IsClone() bool { return v.parts.Owner.IsClone() }

// Owner returns nil if this mount owns the volume, and [ErrNotOwner] with the reason if it does
// not. See [ownership.Manager.Err].
func (v *Volume) Owner() error { return v.parts.Owner.Err() }

// TakeOwnership makes this mount the volume's owner. See [ownership.Manager.Take].
func (v *Volume) TakeOwnership(ctx context.Context, lost bool) error {
	return v.parts.Owner.Take(ctx, lost)
}

// RenewHolds creates a new reference for every shared object of the volume, if this mount has taken
// ownership from another one.
//
// Deprecated: Use Renewer.Renew of [Volume.Parts].
func (v *Volume) RenewHolds(ctx context.Context) error { return v.parts.Renewer.Renew(ctx) }

// Withdraw decommissions the volume.
//
// Deprecated: Use Decommission of [Volume.Parts].
func (v *Volume) Withdraw(ctx context.Context) (bool, error) { return v.parts.Decommission(ctx) }
