package restore

import (
	"slices"

	"github.com/tierfs/tierfs/internal/format/backing"
)

// stagedState is the state directory of the volume that a restore builds.
const stagedState = backing.StateDir + "/restore/" + backing.StateDir

// claims relates the volume's last claim in the store to the earlier runs in the directory.
type claims struct {
	attempted bool // an interrupted run had begun to claim the volume
	// ownerChanged is set if the volume was claimed since then, by that run or from another directory.
	// Otherwise this run must meet the same conditions as the first one.
	ownerChanged bool
	lost         bool // that claim is from another directory
	// ownsAlready is set if the last claim was made by the restore that this run completes, or by a mount
	// of its directory.
	ownsAlready bool
}

// readClaims sets r.claims, and notes in the journal which claim a first attempt replaces.
func (r *run) readClaims() {
	var last string
	if v := r.catalog.Volume(r.result.Volume); v != nil {
		last = v.Owner.Nonce
	}
	staged := ownNonces(r.Root, stagedState)
	c := claims{attempted: len(staged) > 0}
	if !c.attempted {
		r.journal.Replaces = last
	}
	c.ownerChanged = last != r.journal.Replaces
	c.lost = c.ownerChanged && last != "" && !slices.Contains(staged, last)
	c.ownsAlready = len(r.completing) > 0 && slices.Contains(ownNonces(r.Root, backing.StateDir), last)
	r.claims = c
}

// ownNonces returns the nonces of the claims that a state directory records, or nil if it is unreadable.
func ownNonces(root int, dir string) []string {
	var epoch backing.Epoch
	if inDir(root, dir, func(state int) error { return backing.ReadJSON(state, backing.EpochFile, &epoch) }) != nil {
		return nil
	}
	return epoch.Ours
}
