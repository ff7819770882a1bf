package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// The state directory of the volume that a restore builds, before and after that volume is complete.
const (
	stagedState    = backing.StateDir + "/restore/" + backing.StateDir
	completedState = backing.StateDir + "/restored/" + backing.StateDir
)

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

// checkCompletedClaim fails if another directory has claimed the volume since an interrupted run
// completed the staging directory. The store may have newer records by now, so only --older can take the
// volume back. The remaining steps need no store, so an unreadable owner object only causes a note.
func (r *run) checkCompletedClaim(ctx context.Context) error {
	result := &r.journal.Result
	var owner bucket.Owner
	_, content, err := objstore.ReadSmall(ctx, r.Store, bucket.OwnerKey(r.Prefix, result.Volume), bucket.MaxOwnerSize)
	if err == nil {
		owner, err = bucket.ParseOwner(content)
	}
	if err != nil {
		result.Notes = append(result.Notes, fmt.Sprintf("tierfs cannot confirm that the directory still owns its volume; check `tierfs status` after the mount: %v", err))
		return nil
	}
	own := ownNonces(r.Root, completedState)
	if own == nil { // the epoch file has moved into place; until then, .tierfs has an outdated one
		own = ownNonces(r.Root, backing.StateDir)
	}
	if slices.Contains(own, owner.Nonce) {
		return nil
	}
	return fmt.Errorf("another restore or mount has claimed volume %s since this restore was interrupted, so a mount here would upload nothing. "+
		"If that directory is no longer in use, run the restore again with --older", result.Volume)
}

// ownNonces returns the nonces of the claims that a state directory records, or nil if it is unreadable.
func ownNonces(root int, dir string) []string {
	var epoch backing.Epoch
	if inDir(root, dir, func(state int) error { return backing.ReadJSON(state, backing.EpochFile, &epoch) }) != nil {
		return nil
	}
	return epoch.Ours
}
