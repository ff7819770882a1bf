package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/deletion"
)

// ErrStoreNeeded reports that a volume cannot be decommissioned although its tiering is off.
var ErrStoreNeeded = errors.New("the volume still needs the store")

// Decommission decommissions the volume. It deletes the volume's objects from the store without a
// grace period, and removes the state in .tierfs that refers to them. It does so only if tiering is
// off for all topics and every segment is local; see [Volume.PrepareDecommission].
// The volume must no longer be served, and only Close may be called afterwards.
//
// If Decommission returns false and an error, the next mount continues from the state that it left.
// If it returns true and an error, the volume is decommissioned, but the store has unknown objects
// under the volume's name. They remain for `tierfs gc`.
func (v *Volume) Decommission(ctx context.Context) (bool, error) {
	ready, err := v.PrepareDecommission(ctx)
	if !ready {
		return false, err
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	if err := v.Owner.Check(ctx); err != nil {
		return false, err
	}
	if err := v.Resume(ctx); err != nil { // a short mount may not have got that far
		return false, err
	}
	if err := v.Deleted.Drain(ctx); err != nil {
		return false, err
	}
	var groups []string
	if shared := v.Sweeper.View().Shared(); shared != nil {
		groups = shared.Dirs
	}
	guestIn := slices.Concat(v.Member.GuestGroups(), v.Member.JoinedGroups())
	if err := v.Collector.LeaveAsGuest(ctx, guestIn); err != nil {
		return false, err
	}
	isGuest := func(dir string) bool { return slices.Contains(guestIn, dir) }
	left, err := v.Collector.Drain(ctx, slices.DeleteFunc(groups, isGuest))
	if err != nil {
		return false, err
	}
	id := v.Owner.Identity()
	keys, unknown, err := v.Collector.FinalKeys(ctx, deletion.Drained{
		Prefix: v.opt.Prefix, Name: id.Name, ID: id.ID, Epoch: id.Epoch, Groups: left,
		Incarnations: slices.Collect(maps.Keys(v.registry.All())),
		TakenOver:    !v.Disk.Housekeeping.Read().Taken.IsZero(),
	})
	if err != nil {
		return false, fmt.Errorf("list the volume's remaining objects: %w", err)
	}
	if err := v.Owner.Disclaim(ctx, keys); err != nil {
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

// PrepareDecommission reports whether [Volume.Decommission] can begin. If tiering is off for the whole
// volume, it first removes the uploaded files that the broker has deleted, and it fails if the result is
// false. It sends no request, and the volume must no longer be served.
func (v *Volume) PrepareDecommission(ctx context.Context) (bool, error) {
	wholeVolume := v.Table.isTieringOffForVolume()
	tiered := func(p *Partition) bool { return p.Reason() == "" }
	if v.opt.Store == nil || (!wholeVolume && slices.ContainsFunc(v.Table.Partitions(), tiered)) {
		return false, nil
	}

	err := v.Scanner.Wait(ctx)
	if err == nil {
		v.Table.propagateTieringOff()
		err = v.checkUntiered(wholeVolume)
	}
	if err != nil && !wholeVolume {
		return false, nil
	}
	return err == nil, err
}

// checkUntiered fails unless tiering was turned off, and no partition, marker or intent of the volume
// needs the store any longer.
func (v *Volume) checkUntiered(wholeVolume bool) error {
	if !v.Table.isUntiered(wholeVolume) {
		return fmt.Errorf("%w: a partition is tiered, or its %s is unreadable", ErrStoreNeeded, backing.PartitionFile)
	}
	if wholeVolume { // otherwise the operator has not asked to leave, and may undo a deletion
		if err := v.Namespace.unlinkDeleted(); err != nil {
			return fmt.Errorf("remove the segments that the broker has deleted: %w", err)
		}
	}

	intents, err := linux.Names(v.Disk.Intents)
	if err != nil {
		return err
	}
	usage := v.references.inUse(deletion.Markers(v.Deletions.List()))
	switch {
	case len(intents) > 0:
		return fmt.Errorf("%w: an upload is unfinished", ErrStoreNeeded)
	case usage.AnyBlocked():
		return fmt.Errorf("%w: a segment is missing or quarantined", ErrStoreNeeded)
	case !usage.Empty():
		return fmt.Errorf("%w: a segment is evicted, or has not been compared with its object", ErrStoreNeeded)
	}
	return nil
}
