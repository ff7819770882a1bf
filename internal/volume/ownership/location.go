package ownership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// The registry has the full keys of a volume's objects, but the owner object is found through the
// settings. With another prefix in its settings, a copy of a disk would therefore find no owner,
// claim the volume, and delete the original's objects. So each claim records the location, and a
// mount checks the location before it reads the owner object.

// keyPrefix returns the common prefix of the volume's keys at the configured location.
func (m *Manager) keyPrefix() string { return bucket.JoinKey(m.opt.Location.Prefix, m.name) + "/" }

// OwnsKeys reports whether a registration's keys are below the volume's name at the configured
// prefix.
func (m *Manager) OwnsKeys(reg bucket.Registration) bool {
	return strings.HasPrefix(reg.Prefix, m.keyPrefix())
}

// checkLocation runs before a mount's first claim. It returns nil if the volume may be claimed at
// the configured location, and then sets the location that the claim records. If an operator takes
// ownership at another location, it first moves or forks the volume. The caller holds m.checking.
func (m *Manager) checkLocation(ctx context.Context, f force) error {
	if err := m.resumeFork(ctx); err != nil {
		return err
	}
	recorded := m.snapshot().saved.Location
	now := m.opt.Location
	if recorded == nil {
		return m.inferLocation(ctx, f)
	}
	if !recorded.SameStore(now) || !recorded.SameShared(now) {
		switch moved, err := m.relocate(ctx, *recorded, f); {
		case err != nil:
			return err
		case !moved:
			return m.fork(ctx, *recorded, f)
		}
	}
	now.URL = cmp.Or(now.URL, recorded.URL)
	now.Shared = cmp.Or(now.Shared, recorded.Shared)
	now.Heartbeats = recorded.Heartbeats
	m.location = &now
	return nil
}

// relocate reports whether the volume itself continues at the configured location. That is the case
// if the prefix is the same and the owner object is there: the store was copied or moved, or only
// the share prefix has changed, so no key of the volume leads to the old store. An operator has to
// request the move, except between directory stores.
func (m *Manager) relocate(ctx context.Context, from backing.Location, f force) (bool, error) {
	now := m.opt.Location
	if f > forceSetting && m.leavesNothing(from) { // the setting may be stale, so it is not enough
		return true, nil
	}
	remounted := from.IsDirectory() && now.IsDirectory() && from.SameShared(now)
	mayMove := f != forceNone || remounted
	if from.Prefix != now.Prefix || !mayMove {
		return false, nil
	}
	owner, err := m.readOwner(ctx, m.OwnerKey())
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return from.SameStore(now), nil
	case err != nil:
		return false, err
	case from.SameStore(now):
		// A copy that took ownership here would not be separate: it would displace the original.
		if reason, err := m.conflict(ctx, owner); err != nil || reason != "" {
			return false, cmp.Or(err, wrongLocation("the volume shares objects under %q, not %q, and this disk does not own the volume; "+
				"correct store.share_prefix, or give a copied disk its own store.prefix", from.Shared, now.Shared))
		}
		return true, nil
	case owner.Volume != m.snapshot().ID:
		return false, nil
	case f == forceLost:
		return true, nil
	}
	switch key, err := m.opt.Volume.FirstMissing(ctx); {
	case err != nil:
		return false, err
	case key != "":
		return false, wrongLocation("the volume is at %s, and the copy at %s lacks %s; correct the settings or complete the copy; "+
			"if those segments are permanently lost, run `tierfs take-ownership --lost`", from, now, key)
	}
	return true, nil
}

// leavesNothing reports whether the volume would have no key and no group in common with its
// recorded location. That is the case after a mistake in the settings of its first mount.
func (m *Manager) leavesNothing(from backing.Location) bool {
	now := m.opt.Location
	return m.opt.Registry.Len() == 0 && !from.SameStore(now) &&
		(from.Prefix == now.Prefix || from.Shared == "" || from.Shared != now.Shared)
}

// wrongLocation returns an error that is both [ErrNotOwner] and [backing.ErrLocation].
func wrongLocation(format string, args ...any) error {
	return fmt.Errorf("%w: %w: %s", ErrNotOwner, backing.ErrLocation, fmt.Sprintf(format, args...))
}

// refuseLocation returns an error that names the expected location and explains the effect of
// taking ownership.
func (m *Manager) refuseLocation(expected backing.Location) error {
	const forks = "forks it: it becomes a separate volume that reads the original's objects and never deletes them"
	const mismatch = "the volume is at %s, not at %s; correct the settings and mount again; "
	switch now := m.opt.Location; {
	case m.leavesNothing(expected):
		return wrongLocation(mismatch+"the volume has uploaded nothing yet, so if the new settings are correct, `tierfs take-ownership` moves it", expected, now)
	case expected.SameStore(now):
		return wrongLocation("the volume shares objects under %q, not %q; correct store.share_prefix and mount again; "+
			"if the change is intended, `tierfs take-ownership` accepts it for new partitions", expected.Shared, now.Shared)
	case expected.Prefix == now.Prefix:
		return wrongLocation(mismatch+"if the store was copied or moved there, `tierfs take-ownership` moves the volume; "+
			"if the volume's owner object is not there, it "+forks, expected, now)
	default:
		return wrongLocation(mismatch+"if this disk is a copy that is meant to diverge, `tierfs take-ownership` "+forks, expected, now)
	}
}

// inferLocation is checkLocation for a volume without a recorded location: a new volume, or one
// that a released version claimed last. The registry says which prefixes the volume has used.
func (m *Manager) inferLocation(ctx context.Context, f force) error {
	now := m.opt.Location
	others := m.otherPrefixes()
	for _, prefix := range others {
		switch heartbeat, moved, err := m.movedFrom(ctx, prefix); {
		case err != nil:
			return err
		case !moved:
			return m.fork(ctx, backing.Location{Prefix: prefix}, f)
		case heartbeat != "":
			now.Heartbeats = append(now.Heartbeats, heartbeat)
		}
	}
	if len(others) > 0 {
		m.opt.Log.Warn("store.prefix was changed earlier: the volume still needs objects under its former prefixes; do not delete them",
			"prefixes", others)
	}
	// Without confirmation the claim records no location, and the next mount tries again.
	if unused := m.opt.Registry.Len() == 0; m.opt.Volume.ConfirmsStore(ctx) || unused {
		m.location = &now
	}
	return nil
}

// otherPrefixes returns the prefixes, except the configured one, under which the volume has keys.
func (m *Manager) otherPrefixes() (prefixes []string) {
	for _, reg := range m.opt.Registry.All() {
		if prefix, ok := reg.PrefixOf(m.name); ok && !reg.Apart && !m.OwnsKeys(reg) {
			prefixes = append(prefixes, prefix)
		}
	}
	slices.Sort(prefixes)
	return slices.Compact(prefixes)
}

// movedFrom reports whether a released version has already moved the volume itself from prefix to
// the configured one: the volume was claimed here, and no other disk has succeeded this one under
// prefix. A copy that such a version let claim fails this test. heartbeat is the heartbeat key that
// belongs to the owner object under prefix, if that object exists.
func (m *Manager) movedFrom(ctx context.Context, prefix string) (heartbeat string, moved bool, err error) {
	s := m.snapshot()
	current, err := m.readOwner(ctx, m.OwnerKey())
	if err != nil || current.Volume != s.ID {
		return "", false, ignoreNotFound(err)
	}
	former, err := m.readOwner(ctx, bucket.OwnerKey(prefix, m.name))
	if errors.Is(err, objstore.ErrNotFound) {
		// The segments may have been moved as well, and then the registry's keys lead nowhere.
		sample, err := m.opt.Volume.FindSegments(ctx, false)
		return "", sample.Found || sample.Checked == 0, err
	}
	moved = former.Volume == s.ID && former.Epoch < current.Epoch && s.host.relationTo(former) == original
	return bucket.HeartbeatKey(prefix, m.name, former.Epoch), moved, err
}
