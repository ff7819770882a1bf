package ownership

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/marker"
)

// A fork turns a volume into a clone with a new id. Every inherited registration becomes Apart, so
// inherited tombstones and intents delete nothing, and neither do later ones of the same
// incarnations. New uploads get new incarnations. So do the evicted shared segments, when the clone
// renews their references.

// IsClone reports whether the volume is a fork or the rehearsal of a restore. It takes no lock.
func (m *Manager) IsClone() bool { return m.clone.Load() }

// Inherited reports whether a registration's objects and references belong to another volume. A
// clone does not rely on the Apart flag alone, which a repair or a backup of the entry can lose.
func (m *Manager) Inherited(reg storefmt.Registration) bool {
	return reg.Apart || (m.IsClone() && !m.OwnsKeys(reg))
}

// OwnIncarnation returns an incarnation of this volume for a shared marker. That is the marker's
// incarnation unless it is inherited. The replacement is derived from the inherited incarnation, so
// that an interrupted renewal continues with the same one.
func (m *Manager) OwnIncarnation(rec marker.Marker) (marker.Incarnation, error) {
	registry := m.opt.Registry
	reg, err := registry.Lookup(rec)
	if err != nil || !m.Inherited(reg) {
		return rec.Incarnation, err
	}
	inc := marker.Incarnation(xxh3.HashString128(m.snapshot().ID + rec.Incarnation.String()).Bytes())
	registry.Lock() // only one of the concurrent renewals writes the entry
	defer registry.Unlock()
	if _, ok := registry.Get(inc); ok {
		return inc, nil
	}
	reg.Prefix = storefmt.PartitionKey(m.opt.Location.Prefix, m.name, reg.Path, inc)
	reg.Apart = false
	return inc, registry.Put("renew:registry", inc, reg)
}

// fork makes the volume a clone at the configured location if an operator requests it, and fails
// otherwise. expected is the original's location. The caller holds m.checking, and claims the clone
// afterwards.
func (m *Manager) fork(ctx context.Context, expected backing.Location, f force) error {
	if f == forceNone {
		return m.refuseLocation(expected)
	}
	owner, err := m.readOwner(ctx, m.OwnerKey())
	if ignoreNotFound(err) != nil {
		return err
	}
	if err := m.checkFork(ctx, expected, owner, f); err != nil {
		return err
	}
	now, err := m.heartbeats.storeTime(ctx)
	if err != nil {
		return err
	}
	s := m.snapshot()
	plan := backing.Fork{
		Identity: backing.Identity{ID: randomHex(16), Name: m.name, CloneOf: s.ID}, Location: m.opt.Location, Taken: now,
	}
	if owner.Volume == s.ID && owner.Instance == s.Instance {
		plan.Nonces = []string{owner.Nonce}
	}
	if err := m.opt.Volume.RequireFormat(backing.CloneFormat); err != nil {
		return err
	}
	savePlan := func() error { return backing.WriteJSON(m.opt.StateDir, backing.ForkFile, plan) }
	if err := m.opt.Step("fork:decide", savePlan); err != nil {
		return fmt.Errorf("fork the volume: %w", err)
	}
	m.opt.Log.Warn("forking the volume", "original", s.ID, "from", expected.String(), "fork", plan.Identity.ID, "to", plan.Location.String())
	return m.resumeFork(ctx)
}

// checkFork fails if a fork is unsafe although an operator requests it. owner is the owner object
// at the configured location, or zero.
func (m *Manager) checkFork(ctx context.Context, expected backing.Location, owner storefmt.Owner, f force) error {
	s := m.snapshot()
	if f == forceSetting { // a stale setting and a mistyped location must not fork the original
		former, err := m.readOwner(ctx, storefmt.OwnerKey(expected.Prefix, m.name))
		if ignoreNotFound(err) != nil {
			return err
		}
		if err != nil {
			return fmt.Errorf("%w; store.take_ownership forks only a copy, and this store does not show that this disk is one", m.refuseLocation(expected))
		}
		if former.Volume == s.ID && s.host.relationTo(former) == original {
			return fmt.Errorf("%w; store.take_ownership forks only a copy, and this disk is the original", m.refuseLocation(expected))
		}
	}
	if owner.WritesHeartbeats && owner.Instance != s.Instance {
		age, none, err := m.heartbeats.age(ctx, owner.Epoch)
		if err != nil {
			return err
		}
		if !none && age <= storefmt.HeartbeatTimeout {
			return wrongLocation("the volume is at %s and was not forked: another mount has used %s within the last %s; set a different store.prefix",
				expected, m.OwnerKey(), storefmt.HeartbeatTimeout)
		}
	}
	return m.verifyStore(ctx, f)
}

// resumeFork finishes the fork that .tierfs/fork describes, if that file exists.
func (m *Manager) resumeFork(ctx context.Context) error {
	var plan backing.Fork
	switch err := backing.ReadState(m.opt.StateDir, backing.ForkFile, &plan, "remove it, and take ownership again"); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("%w: %w", ErrNotOwner, err)
	case !plan.Identity.Valid() || plan.Identity.Name != m.name || plan.Identity.CloneOf == "":
		return fmt.Errorf("%w: %s/%s does not describe a fork of this volume; remove it, and take ownership again", ErrNotOwner, backing.StateDir, backing.ForkFile)
	}
	if err := m.finishFork(ctx, plan); err != nil {
		return fmt.Errorf("fork the volume (the mount retries automatically): %w", err)
	}
	return nil
}

// finishFork runs the steps of a fork. Each step can be repeated, and none writes to the store. The
// volume is not claimed, and therefore registers nothing, until all steps are done.
func (m *Manager) finishFork(ctx context.Context, plan backing.Fork) error {
	err := m.opt.Step("fork:identity", func() error {
		return backing.ReplaceIdentity(m.opt.StateDir, plan.Identity, backing.CloneFormat)
	})
	if err != nil {
		return err
	}
	if err := m.setIdentity(plan.Identity); err != nil {
		return err
	}
	if err := m.opt.Volume.Disinherit(ctx, plan); err != nil {
		return err
	}
	if err := m.saveEpoch("fork:epoch", backing.Epoch{Ours: plan.Nonces, Location: &plan.Location}); err != nil {
		return err
	}
	m.location = nil
	return m.removeFile("fork:finish", backing.ForkFile)
}
