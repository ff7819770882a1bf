package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/objstore"
)

// withdrawBatch is how many uploads Withdraw deletes at once.
const withdrawBatch = 300

// Withdraw removes what the store has of the volume, and what .tierfs has of that, if tiering was ended for all topics and
// every segment is local: without waiting for the grace. Otherwise it changes nothing and returns false. Nobody serves the
// volume any more, and nothing but Close follows. Whatever is left after false and an error the next mount goes on with.
//
// True and an error mean that the source has withdrawn, but the store has objects under the volume's name that the source does not know. They stay
// for `tierfs gc`.
func (v *Volume) Withdraw(ctx context.Context) (bool, error) {
	if v.opt.Store == nil || v.anyTiered() || v.Complete(ctx) != nil || !v.allLeft() {
		return false, nil
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	if err := v.CheckOwner(ctx); err != nil {
		return false, err
	}
	groups, err := v.leaveGroups(ctx)
	if err != nil {
		return false, err
	}
	if err := v.retireAll(ctx); err != nil {
		return false, err
	}
	keys, unknown, err := v.lastKeys(ctx, groups)
	if err != nil {
		return false, fmt.Errorf("list the volume's remaining objects: %w", err)
	}
	if err := v.disclaim(ctx, keys); err != nil {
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

// retireAll deletes the objects of all tombstones, without their grace.
func (v *Volume) retireAll(ctx context.Context) error {
	v.leaving.Store(true)
	for rest := v.Tombstones(); len(rest) > 0; rest = v.Tombstones() {
		gone, err := v.Retire(ctx, rest[:min(len(rest), withdrawBatch)])
		if err == nil && gone == 0 {
			err = errors.New("the store refuses to delete them")
		}
		if err != nil {
			return fmt.Errorf("the objects of %s stay in the store: %w", english.Plural(len(v.Tombstones()), "segment", ""), err)
		}
	}
	return nil
}

// anyTiered reports whether a partition that is known already is tiered.
func (v *Volume) anyTiered() bool {
	return slices.ContainsFunc(v.Partitions(), func(p *Partition) bool { return p.Reason() == "" })
}

// allLeft reports whether nothing of the volume is tiered any more, and something was.
func (v *Volume) allLeft() bool {
	if intents, err := sys.Names(v.dirs.intents); err != nil || len(intents) > 0 {
		return false
	}
	if u := v.inUse(v.Tombstones()); u.all || len(u.named)+len(u.waits) > 0 {
		return false
	}
	ended := source.TieringOff(v.dirs.base)
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, p := range v.partitions {
		if p.unread || p.reason == "" {
			return false
		}
		ended = ended || p.reason == ReasonLeft
	}
	return ended
}

// lastKeys returns what is to be deleted when the uploads are gone: the manifests, the signs of life, and last the owner object.
//
// unknown names what else the store has of the volume, or is "": an orphan, or something of an earlier life of the volume or of its groups. Then this mount's sign
// of life stays, because `tierfs gc` and `tierfs restore` list a volume by it.
func (v *Volume) lastKeys(ctx context.Context, groups leftGroups) (keys []string, unknown string, err error) {
	id := v.Identity()
	manifests := []string{source.VolumeManifestKey(v.opt.Prefix, id.Name)}
	for inc := range v.registry.All() {
		manifests = append(manifests, source.ManifestKey(v.opt.Prefix, id.Name, inc))
	}
	slices.Sort(manifests)
	keys = slices.Clone(manifests)
	errEnough := errors.New("enough is listed")
	err = objstore.EachPage(ctx, v.opt.Store, source.JoinKey(v.opt.Prefix, id.Name)+"/", func(page []objstore.Info) error {
		for _, o := range page {
			switch _, isManifest := slices.BinarySearch(manifests, o.Key); {
			case isManifest, o.Key == v.ownerKey(), o.Key == v.signKey(id.Epoch):
			case strings.HasPrefix(o.Key, source.SignPrefix(v.opt.Prefix, id.Name)): // of an earlier mount, or of a lost disk
				keys = append(keys, o.Key)
			default:
				unknown = o.Key
				return errEnough
			}
		}
		return nil
	})
	if err == nil {
		unknown, err = v.leftInGroups(ctx, groups)
	}
	if err != nil && !errors.Is(err, errEnough) {
		return nil, "", err
	}
	if unknown == "" {
		keys = append(keys, v.signKey(id.Epoch))
	}
	return append(keys, v.ownerKey()), unknown, nil
}

// disclaim deletes the keys of lastKeys. The source forgets first that they were there: it would take the store for a wrong one.
func (v *Volume) disclaim(ctx context.Context, keys []string) error {
	state := v.Identity().previous
	state.Claimed = false
	if err := v.saveEpoch("withdraw:epoch", state); err != nil {
		return err
	}
	if err := v.point("withdraw:owner", func() error { return v.opt.Store.Delete(ctx, keys...) }); err != nil {
		return fmt.Errorf("the object %s stays in the store: %w", v.ownerKey(), err)
	}
	return v.step("withdraw:forget", func() error { return unlinked(durable.Unlink(v.dirs.base, source.EpochFile)) })
}

// unlinked takes a name that is gone already for removed: a step may run twice.
func unlinked(err error) error {
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
