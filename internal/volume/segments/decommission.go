package segments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/objstore"
)

// Withdraw decommissions the volume. It deletes the volume's objects from the store without a grace
// period, and removes the state in .tierfs that refers to them. It does so only if tiering is off
// for all topics and every segment is local. Otherwise it changes nothing and returns false. The
// volume must no longer be served, and only Close may be called afterwards.
//
// If Withdraw returns false and an error, the next mount continues from the state that it left. If
// it returns true and an error, the volume is decommissioned, but the store has unknown objects
// under the volume's name. They remain for `tierfs gc`.
func (v *Volume) Withdraw(ctx context.Context) (bool, error) {
	tiered := func(p *Partition) bool { return p.Reason() == "" }
	if v.opt.Store == nil || slices.ContainsFunc(v.Partitions(), tiered) || v.Complete(ctx) != nil || !v.tieringEnded() {
		return false, nil
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	if err := v.CheckOwner(ctx); err != nil {
		return false, err
	}
	if err := v.deleted.Drain(ctx); err != nil {
		return false, err
	}
	var groups []string
	if shared := v.Stored().Shared(); shared != nil {
		groups = shared.Dirs
	}
	guestIn := slices.Concat(v.membership.guestGroups(), v.membership.guest.Groups())
	if err := v.collector.LeaveAsGuest(ctx, guestIn); err != nil {
		return false, err
	}
	left, err := v.collector.Drain(ctx, slices.DeleteFunc(groups, func(dir string) bool { return slices.Contains(guestIn, dir) }))
	if err != nil {
		return false, err
	}
	id := v.Identity()
	keys, unknown, err := v.collector.FinalKeys(ctx, deletion.Drained{
		Prefix: v.opt.Prefix, Name: id.Name, ID: id.ID, Epoch: id.Epoch, Groups: left,
		Incarnations: slices.Collect(maps.Keys(v.registry.All())),
		TakenOver:    !v.housekeeping.read().Taken.IsZero(),
	})
	if err != nil {
		return false, fmt.Errorf("list the volume's remaining objects: %w", err)
	}
	if err := v.owner.Disclaim(ctx, keys); err != nil {
		return false, err
	}
	if err := v.registry.Clear("withdraw:registry"); err != nil {
		return false, err
	}
	if unknown != "" {
		return true, fmt.Errorf("unknown to this mount: %s", unknown)
	}
	return true, nil
}

// tieringEnded reports whether tiering was turned off, and no partition, marker or intent of the
// volume needs the store any longer.
func (v *Volume) tieringEnded() bool {
	if intents, err := sys.Names(v.dirs.intents); err != nil || len(intents) > 0 {
		return false
	}
	if !v.inUse(deletion.Records(v.deletions.List())).Empty() {
		return false
	}
	ended := backing.TieringOff(v.dirs.base)
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, p := range v.partitions {
		if p.stateUnreadable || p.reason == "" {
			return false
		}
		ended = ended || p.reason == ReasonLeft
	}
	return ended
}

// ignoreENOENT treats the removal of a missing name as a success, because a step may run twice.
func ignoreENOENT(err error) error {
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
