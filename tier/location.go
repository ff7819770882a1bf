package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/objstore"
)

// The registry has the full keys of a volume's objects, but the owner object is found through the
// settings. With another prefix in its settings, a copy of a disk would therefore find no owner,
// claim the volume, and delete the original's objects. So each claim records the location, and a
// mount checks it before it looks at the owner object.

// configured returns the location that the options name.
func (v *Volume) configured() source.Location {
	l := source.Location{URL: v.opt.Location, Prefix: v.opt.Prefix}
	if v.opt.Share.Group != "" {
		l.Shared = source.JoinKey(v.opt.Share.Prefix, share.Dir)
	}
	return l
}

// ownsKeys reports whether a registration's keys are below the volume's name at the configured prefix.
func (v *Volume) ownsKeys(reg source.Registration) bool {
	return strings.HasPrefix(reg.Prefix, source.JoinKey(v.opt.Prefix, v.id.Name)+"/")
}

// checkLocation runs before a mount's first claim. It returns nil if the volume may be claimed at
// the configured location, and then sets what that claim records. If an operator takes ownership at
// another location, it first moves or forks the volume. The caller holds asking.
func (v *Volume) checkLocation(ctx context.Context, take taking) error {
	if err := v.resumeFork(ctx); err != nil {
		return err
	}
	recorded, now := v.Identity().previous.Location, v.configured()
	if recorded == nil {
		return v.inferLocation(ctx, take)
	}
	if !recorded.SameStore(now) || !recorded.SameShared(now) {
		switch moved, err := v.relocate(ctx, *recorded, take); {
		case err != nil:
			return err
		case !moved:
			return v.fork(ctx, *recorded, take)
		}
	}
	now.URL, now.Shared = cmp.Or(now.URL, recorded.URL), cmp.Or(now.Shared, recorded.Shared)
	now.Heartbeats = recorded.Heartbeats
	v.owner.location = &now
	return nil
}

// relocate reports whether the volume itself continues at the configured location: the prefix is
// the same and the owner object is there, so the store was copied or moved, or only the share prefix
// has changed. No key of the volume then leads to the old store. Except for a directory, an operator
// has to ask for it.
func (v *Volume) relocate(ctx context.Context, from source.Location, take taking) (bool, error) {
	now := v.configured()
	if take > takeAtMount && v.leavesNothing(from) { // not by a setting that may be forgotten
		return true, nil
	}
	remounted := from.IsDirectory() && now.IsDirectory() && from.SameShared(now)
	if from.Prefix != now.Prefix || take == takeNothing && !remounted {
		return false, nil
	}
	have, err := v.readOwner(ctx)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return from.SameStore(now), nil
	case err != nil:
		return false, err
	case from.SameStore(now):
		// A copy that took ownership here would not be separate: it would displace the original.
		if reason, err := v.stranger(ctx, have); err != nil || reason != "" {
			return false, cmp.Or(err, wrongLocation("the volume shares objects under %q, not %q, and this disk does not own the volume; "+
				"correct store.share_prefix, or give a copied disk its own store.prefix", from.Shared, now.Shared))
		}
		return true, nil
	case have.Volume != v.Identity().ID:
		return false, nil
	case take == takeLost:
		return true, nil
	}
	switch key, err := v.firstMissing(ctx); {
	case err != nil:
		return false, err
	case key != "":
		return false, wrongLocation("the volume is at %s, and the copy at %s lacks %s; correct the settings or complete the copy; "+
			"if those segments are permanently lost, run `tierfs take-ownership --lost`", from, now, key)
	}
	return true, nil
}

// leavesNothing reports whether the volume would have nothing in common with its recorded location:
// no key, and no group. That is so after a mistake in the settings of its first mount.
func (v *Volume) leavesNothing(from source.Location) bool {
	now := v.configured()
	return v.registry.Len() == 0 && !from.SameStore(now) && (from.Prefix == now.Prefix || from.Shared == "" || from.Shared != now.Shared)
}

// wrongLocation returns an error that is both [ErrNotOwner] and [source.ErrLocation].
func wrongLocation(format string, args ...any) error {
	return fmt.Errorf("%w: %w: %s", ErrNotOwner, source.ErrLocation, fmt.Sprintf(format, args...))
}

// refuseLocation says which location the volume expected, and what taking ownership would do.
func (v *Volume) refuseLocation(expected source.Location) error {
	const forks = "forks it: it becomes a separate volume that reads the original's objects and never deletes them"
	const says = "the volume is at %s, not at %s; correct the settings and mount again; "
	switch now := v.configured(); {
	case v.leavesNothing(expected):
		return wrongLocation(says+"the volume has uploaded nothing yet, so if the new settings are correct, `tierfs take-ownership` moves it", expected, now)
	case expected.SameStore(now):
		return wrongLocation("the volume shares objects under %q, not %q; correct store.share_prefix and mount again; "+
			"if the change is intended, `tierfs take-ownership` accepts it for new partitions", expected.Shared, now.Shared)
	case expected.Prefix == now.Prefix:
		return wrongLocation(says+"if the store was copied or moved there, `tierfs take-ownership` moves the volume; "+
			"if the volume's owner object is not there, it "+forks, expected, now)
	default:
		return wrongLocation(says+"if this disk is a copy that is meant to diverge, `tierfs take-ownership` "+forks, expected, now)
	}
}

// inferLocation is checkLocation for a volume without a recorded location: a new one, or one that a
// released version claimed last. Its registry says which prefixes it has used.
func (v *Volume) inferLocation(ctx context.Context, take taking) error {
	now := v.configured()
	others := v.otherPrefixes()
	for _, prefix := range others {
		switch heartbeat, left, err := v.leftPrefix(ctx, prefix); {
		case err != nil:
			return err
		case !left:
			return v.fork(ctx, source.Location{Prefix: prefix}, take)
		case heartbeat != "":
			now.Heartbeats = append(now.Heartbeats, heartbeat)
		}
	}
	if len(others) > 0 {
		v.log.Warn("store.prefix was changed earlier: the volume still needs objects under its former prefixes; do not delete them",
			"prefixes", others)
	}
	if v.segmentsConfirm(ctx) { // otherwise the claim records nothing, and the next mount tries again
		v.owner.location = &now
	}
	return nil
}

// segmentsConfirm reports whether the store has segments of the volume, or the volume has uploaded
// none. It does not delay a claim until all directories are read.
func (v *Volume) segmentsConfirm(ctx context.Context) bool {
	unused := v.registry.Len() == 0
	found, _, asked, _ := v.findAmong(ctx, false) // after an error nothing is found
	return unused || found || asked == 0 && v.Unread() == 0
}

// otherPrefixes returns the prefixes, other than the configured one, under which the volume has keys.
func (v *Volume) otherPrefixes() (prefixes []string) {
	for _, reg := range v.registry.All() {
		if prefix, ok := reg.PrefixOf(v.id.Name); ok && !reg.Apart && !v.ownsKeys(reg) {
			prefixes = append(prefixes, prefix)
		}
	}
	slices.Sort(prefixes)
	return slices.Compact(prefixes)
}

// leftPrefix reports whether a released version has already moved the volume itself from a prefix
// to the configured one: the volume was claimed here, and under that prefix no other disk has ever
// succeeded this one. A copy that such a version let claim fails this test. heartbeat is the key of
// the heartbeat that belongs to the owner object under that prefix, if there is one.
func (v *Volume) leftPrefix(ctx context.Context, prefix string) (heartbeat string, left bool, err error) {
	id := v.Identity()
	here, err := v.readOwner(ctx)
	if err != nil || here.Volume != id.ID {
		return "", false, unlessMissing(err)
	}
	there, err := v.readOwnerAt(ctx, source.OwnerKey(prefix, id.Name))
	if errors.Is(err, objstore.ErrNotFound) { // or the objects were moved, and the registry's keys lead nowhere
		found, _, asked, err := v.findKnown(ctx, false)
		return "", found || asked == 0, err
	}
	left = there.Volume == id.ID && there.Epoch < here.Epoch && id.here.kinOf(there) == sameSource
	return source.SignKey(prefix, id.Name, there.Epoch), left, err
}

// unlessMissing returns err, or nil if it only says that an object does not exist.
func unlessMissing(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}
