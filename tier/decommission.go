package tier

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/deletion"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/objstore"
)

// Withdraw removes what the store has of the volume, and what .tierfs has of that, if tiering was ended for all topics and
// every segment is local: without waiting for the grace. Otherwise it changes nothing and returns false. Nobody serves the
// volume any more, and nothing but Close follows. Whatever is left after false and an error the next mount goes on with.
//
// True and an error mean that the source has withdrawn, but the store has objects under the volume's name that the source does not know. They stay
// for `tierfs gc`.
func (v *Volume) Withdraw(ctx context.Context) (bool, error) {
	tiered := func(p *Partition) bool { return p.Reason() == "" }
	if v.opt.Store == nil || slices.ContainsFunc(v.Partitions(), tiered) || v.Complete(ctx) != nil || !v.tieringEnded() {
		return false, nil
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	if err := v.CheckOwner(ctx); err != nil {
		return false, err
	}
	var groups []string
	if shared := v.Stored().Shared(); shared != nil {
		groups = shared.Dirs
	}
	left, err := v.collector.Drain(ctx, groups)
	if err != nil {
		return false, err
	}
	id := v.Identity()
	keys, unknown, err := v.collector.FinalKeys(ctx, deletion.Drained{
		Prefix: v.opt.Prefix, Name: id.Name, Epoch: id.Epoch, Groups: left,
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

// tieringEnded reports whether nothing of the volume is tiered any more, and something was.
func (v *Volume) tieringEnded() bool {
	if intents, err := sys.Names(v.dirs.intents); err != nil || len(intents) > 0 {
		return false
	}
	if !v.inUse(deletion.Records(v.deletions.List())).Empty() {
		return false
	}
	ended := source.TieringOff(v.dirs.base)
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

// ignoreENOENT takes a name that is gone already for removed: a step may run twice.
func ignoreENOENT(err error) error {
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
