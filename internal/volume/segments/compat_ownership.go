package segments

import (
	"context"

	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// This file has the released names of package internal/volume/ownership.

// ErrNotOwner reports that another instance owns the volume, that the backing directory was rolled
// back, or that the options differ from the volume's location. Such a mount serves reads, but
// does not upload, evict or delete. The cause may be temporary, so the caller checks periodically.
var ErrNotOwner = ownership.ErrNotOwner

// SignInterval is how often the owner of a volume must call [Volume.GiveSign].
const SignInterval = ownership.HeartbeatInterval

// Identity identifies a volume and its current mount. No part of it comes from the broker.
type Identity = ownership.Identity

// Identity returns the volume's identity.
func (v *Volume) Identity() Identity { return v.owner.Identity() }

// IsClone reports whether the volume is a separate history: a fork, or a restore drill.
func (v *Volume) IsClone() bool { return v.owner.IsClone() }

// Owner returns nil if this mount owns the volume, and [ErrNotOwner] with the reason if it does not.
// It returns another error until a check has reached the store.
func (v *Volume) Owner() error { return v.owner.Err() }

// CheckOwner verifies that the store names this mount as the volume's owner. The first successful
// call claims the volume for the mount's epoch. It fails with [ErrNotOwner] or with the store's
// error. A later call may succeed, for example once the previous owner's heartbeat has expired.
func (v *Volume) CheckOwner(ctx context.Context) error { return v.owner.Check(ctx) }

// TakeOwnership makes this mount the volume's owner. It fails with [ErrNotOwner] if another running
// volume has the same name, or if the store has none of the evicted segments and lost is false.
//
// If the location has changed, it moves the volume if the prefix is the same and the
// owner object is there. Otherwise it forks the volume, which changes the id permanently.
func (v *Volume) TakeOwnership(ctx context.Context, lost bool) error { return v.owner.Take(ctx, lost) }

// GiveSign runs [Volume.CheckOwner], and then writes a heartbeat unless the previous one is recent.
// The caller calls it every [SignInterval].
func (v *Volume) GiveSign(ctx context.Context) error { return v.owner.Heartbeat(ctx) }

// GiveLastSign writes the last heartbeat of a mount, however recent the previous one is. The
// heartbeat tells readers of the store that the volume is no longer in use, and makes a snapshot of
// the disk from any time of this mount count as a rollback. Do not call it before a takeover, where
// the mount continues.
func (v *Volume) GiveLastSign(ctx context.Context) error { return v.owner.FinalHeartbeat(ctx) }
