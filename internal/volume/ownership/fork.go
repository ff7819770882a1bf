package ownership

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// A fork turns a copy of a disk into a separate volume, a clone, which reads the original's objects
// and never deletes them.
//
// For example, an operator copies a disk that uses the prefix "prod", mounts the copy with the
// prefix "test", and takes ownership. The copy's markers still lead to objects under "prod".
// Without a fork, retention on the test broker would delete the data of the production broker.
//
// A marker leads to its object through the registry: it names an incarnation, which is the id of a
// partition directory, and the incarnation's registry entry has the key prefix. The fork sets the
// flag Apart, which means "another volume's objects", in all entries that came with the disk.
// From then on:
//
//   - Deleting a segment of such an inherited entry deletes nothing in the store. The same applies
//     to the deletions and unfinished uploads that were pending when the disk was copied.
//   - Segments that are still local are uploaded again, under new entries of the clone.
//   - An evicted segment with a shared object gets a reference of the clone, under a new entry, so
//     that the object outlives the original's reference.
//   - An evicted segment with a private object is readable only until the original deletes it.

// IsClone reports whether the volume is a fork or the rehearsal of a restore. It takes no lock.
func (m *Manager) IsClone() bool { return m.clone.Load() }

// Inherited reports whether a registration's objects and references belong to another volume. A
// clone does not rely on the Apart flag alone, which a repair or a backup of the entry can lose.
func (m *Manager) Inherited(reg bucket.Registration) bool {
	return reg.Apart || (m.IsClone() && !m.OwnsKeys(reg))
}

// OwnIncarnation returns the incarnation under which this volume takes a new reference on a
// marker's shared object. That is the marker's own, unless it is inherited: the volume could never
// release a reference under that one, so OwnIncarnation registers a replacement.
func (m *Manager) OwnIncarnation(rec marker.Marker) (marker.Incarnation, error) {
	registry := m.opt.Registry
	reg, err := registry.Lookup(rec)
	if err != nil {
		return rec.Incarnation, err
	}
	if !m.Inherited(reg) {
		return rec.Incarnation, nil
	}

	// The replacement is a hash and not random, so that all segments of the inherited incarnation
	// get the same one, also after a crash.
	inc := marker.Incarnation(xxh3.HashString128(m.snapshot().ID + rec.Incarnation.String()).Bytes())

	registry.Lock() // only one of the concurrent callers writes the entry
	defer registry.Unlock()
	if _, exists := registry.Get(inc); exists {
		return inc, nil
	}

	// The entry keeps reg.Shared, so it leads to the same shared objects.
	reg.Prefix = bucket.PartitionKey(m.opt.Location.Prefix, m.name, reg.Path, inc)
	reg.Apart = false
	return inc, registry.Put("renew:registry", inc, reg)
}

// fork makes the volume a clone at the configured location. from is the original's location. The
// caller holds m.checking, and claims the clone afterwards.
func (m *Manager) fork(ctx context.Context, from backing.Location, f force) error {
	// Unless an operator takes ownership, the new location may be a mistake in the settings.
	if f == forceNone {
		return m.refuseLocation(from)
	}

	occupant, err := m.readOwner(ctx, m.OwnerKey()) // zero if the new location is unused
	if ignoreNotFound(err) != nil {
		return err
	}
	if f == forceSetting { // a setting may be stale, unlike an operator's command
		if err := m.requireCopiedDisk(ctx, from); err != nil {
			return err
		}
	}
	if err := m.requireNoOtherMount(ctx, from, occupant); err != nil {
		return err
	}

	// In a store without the original's objects, the clone could read no evicted segment.
	if err := m.verifyStore(ctx, f); err != nil {
		return err
	}

	plan, err := m.planFork(ctx, occupant)
	if err != nil {
		return err
	}

	// The saved plan makes the fork final. The rest runs as it would after a crash.
	savePlan := func() error { return backing.WriteJSON(m.opt.StateDir, backing.ForkFile, plan) }
	if err := m.opt.Step("fork:decide", savePlan); err != nil {
		return fmt.Errorf("fork the volume: %w", err)
	}
	m.opt.Log.Warn("forking the volume", "original", plan.Identity.CloneOf, "from", from.String(),
		"fork", plan.Identity.ID, "to", plan.Location.String())
	return m.resumeFork(ctx)
}

// requireCopiedDisk fails unless the owner object at the original's location shows that this disk
// is a copy. Otherwise a forgotten store.take_ownership and a mistyped prefix would fork the
// original, and leave its objects without a volume that deletes them.
func (m *Manager) requireCopiedDisk(ctx context.Context, from backing.Location) error {
	const rule = "store.take_ownership forks only a copy"
	self := m.snapshot()

	owner, err := m.readOwner(ctx, bucket.OwnerKey(from.Prefix, m.name))
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return fmt.Errorf("%w; %s, and this store does not show that this disk is one", m.refuseLocation(from), rule)
	case err != nil:
		return err
	case owner.Volume == self.ID && self.host.relationTo(owner) == original:
		return fmt.Errorf("%w; %s, and this disk is the original", m.refuseLocation(from), rule)
	}
	return nil
}

// requireNoOtherMount fails if the occupant of the new location is another mount with a recent
// heartbeat, as when two copies of a disk are given the same prefix.
func (m *Manager) requireNoOtherMount(ctx context.Context, from backing.Location, occupant bucket.Owner) error {
	isThisDisk := occupant.Instance == m.snapshot().Instance
	if isThisDisk || !occupant.WritesHeartbeats {
		return nil
	}

	age, noHeartbeat, err := m.heartbeats.age(ctx, occupant.Epoch)
	if err != nil {
		return err
	}
	if noHeartbeat || age > bucket.HeartbeatTimeout {
		return nil
	}
	return wrongLocation("the volume is at %s and was not forked: another mount has used %s within the last %s; set a different store.prefix",
		from, m.OwnerKey(), bucket.HeartbeatTimeout)
}

// planFork chooses the clone's id, and all else that must stay the same if a step is repeated.
func (m *Manager) planFork(ctx context.Context, occupant bucket.Owner) (backing.Fork, error) {
	now, err := objstore.Clock(ctx, m.opt.Store, m.opt.Location.Prefix)
	if err != nil {
		return backing.Fork{}, err
	}

	self := m.snapshot()
	plan := backing.Fork{
		Identity: backing.Identity{ID: randomHex(16), Name: m.name, CloneOf: self.ID},
		Location: m.opt.Location,
		Taken:    now, // the clone's orphan sweep leaves older objects alone
	}

	// A version without forks may have let this disk claim the new location under the original's
	// id. By its nonce, the clone recognizes that claim as its own, and not as another volume's.
	if occupant.Volume == self.ID && occupant.Instance == self.Instance {
		plan.Nonces = []string{occupant.Nonce}
	}
	return plan, nil
}

// resumeFork finishes the fork whose plan is in .tierfs/fork, if that file exists. It runs before a
// mount's first claim, so a half-forked volume never uploads or deletes.
func (m *Manager) resumeFork(ctx context.Context) error {
	const remedy = "remove it, and take ownership again"

	var plan backing.Fork
	err := backing.ReadState(m.opt.StateDir, backing.ForkFile, &plan, remedy)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotOwner, err)
	}

	// A damaged or misplaced plan must not overwrite the volume's identity.
	describesClone := plan.Identity.Valid() && plan.Identity.CloneOf != ""
	if !describesClone || plan.Identity.Name != m.name {
		return fmt.Errorf("%w: %s/%s does not describe a fork of this volume; %s",
			ErrNotOwner, backing.StateDir, backing.ForkFile, remedy)
	}

	if err := m.finishFork(ctx, plan); err != nil {
		return fmt.Errorf("fork the volume (the mount retries automatically): %w", err)
	}
	return nil
}

// finishFork runs the steps of a fork. Each step can be repeated, and none writes to the store.
func (m *Manager) finishFork(ctx context.Context, plan backing.Fork) error {
	err := m.opt.Step("fork:identity", func() error {
		return backing.ReplaceIdentity(m.opt.StateDir, plan.Identity)
	})
	if err != nil {
		return err
	}
	if err := m.setIdentity(plan.Identity); err != nil {
		return err
	}

	// Set Apart in all registry entries. A repetition cannot hit an entry of the clone itself,
	// because the clone registers nothing before its first claim.
	if err := m.opt.Volume.Disinherit(ctx, plan); err != nil {
		return err
	}

	// Forget the original's claims. A volume that was claimed before would take the missing owner
	// object at the new location as evidence of a wrong store.
	if err := m.saveEpoch("fork:epoch", backing.Epoch{Ours: plan.Nonces, Location: &plan.Location}); err != nil {
		return err
	}
	m.location = nil // the claim keeps the location that was just saved

	return m.removeFile("fork:finish", backing.ForkFile)
}
