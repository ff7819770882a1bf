package tier

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
)

// A fork turns a volume into a clone with a new id. Every registration that it inherits becomes
// Apart, so the tombstones and intents that it inherits delete nothing, and neither do later ones of
// the same incarnations. New uploads get new incarnations. So do the evicted shared segments, when
// [Volume.RenewHolds] gives them references of the clone's own.

// isClone reports whether the volume is a fork or a drill.
func (v *Volume) isClone() bool { return v.owner.clone.Load() }

// inherited reports whether a registration's objects and references belong to another volume. For a
// clone this does not depend on the flag alone, which a repair or a backup of the entry can lose.
func (v *Volume) inherited(reg source.Registration) bool {
	return reg.Apart || v.isClone() && !v.ownsKeys(reg)
}

// fork makes the volume a clone at the configured location if an operator asks for it, and fails
// otherwise. expected is the original's location. The caller holds asking, and claims the clone.
func (v *Volume) fork(ctx context.Context, expected source.Location, take taking) error {
	if take == takeNothing {
		return v.refuseLocation(expected)
	}
	have, err := v.readOwner(ctx)
	if unlessMissing(err) != nil {
		return err
	}
	if err := v.mayFork(ctx, expected, have, take); err != nil {
		return err
	}
	now, err := v.storeTime(ctx)
	if err != nil {
		return err
	}
	id := v.Identity()
	f := source.Fork{
		Identity: source.Identity{ID: randomHex(16), Name: id.Name, CloneOf: id.ID}, Location: v.configured(), Taken: now,
	}
	if have.Volume == id.ID && have.Instance == id.Instance {
		f.Nonces = []string{have.Nonce}
	}
	if err := v.refuseBefore(source.CloneForm); err != nil {
		return err
	}
	if err := v.step("fork:decide", func() error { return source.WriteJSON(v.dirs.base, source.ForkFile, f) }); err != nil {
		return fmt.Errorf("fork the volume: %w", err)
	}
	v.log.Warn("forking the volume", "original", id.ID, "from", expected.String(), "fork", f.Identity.ID, "to", f.Location.String())
	return v.resumeFork(ctx)
}

// mayFork returns why a fork must not be made although an operator asks for it. have is the
// owner object at the configured location, or zero.
func (v *Volume) mayFork(ctx context.Context, expected source.Location, have source.Owner, take taking) error {
	id := v.Identity()
	if take == takeAtMount { // a forgotten setting and a mistyped location must not fork the original
		original, err := v.readOwnerAt(ctx, source.OwnerKey(expected.Prefix, id.Name))
		if unlessMissing(err) != nil {
			return err
		}
		if err != nil {
			return fmt.Errorf("%w; store.take_ownership forks only a copy, and this store does not show that this disk is one", v.refuseLocation(expected))
		}
		if original.Volume == id.ID && id.here.kinOf(original) == sameSource {
			return fmt.Errorf("%w; store.take_ownership forks only a copy, and this disk is the original", v.refuseLocation(expected))
		}
	}
	if have.Signs && have.Instance != id.Instance {
		age, none, err := v.lastSign(ctx, have.Epoch)
		if err != nil {
			return err
		}
		if !none && age <= source.LivesFor {
			return wrongLocation("the volume is at %s and was not forked: another mount has used %s within the last %s; set a different store.prefix",
				expected, v.ownerKey(), source.LivesFor)
		}
	}
	if take == takeLost {
		return nil
	}
	return v.rightStore(ctx)
}

// resumeFork finishes a fork that was decided, if there is one. Each step can be repeated, and none
// writes to the store. The volume is not claimed, and so registers nothing, until all are done.
func (v *Volume) resumeFork(ctx context.Context) error {
	var f source.Fork
	switch err := v.readState(source.ForkFile, &f, "remove it, and take ownership again"); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("%w: %w", ErrNotOwner, err)
	case !f.Identity.Valid() || f.Identity.Name != v.id.Name || f.Identity.CloneOf == "":
		return fmt.Errorf("%w: %s/%s does not describe a fork of this volume; remove it, and take ownership again", ErrNotOwner, source.StateDir, source.ForkFile)
	}
	if err := v.finishFork(ctx, f); err != nil {
		return fmt.Errorf("fork the volume (the mount retries automatically): %w", err)
	}
	return nil
}

func (v *Volume) finishFork(ctx context.Context, f source.Fork) error {
	if err := v.becomeClone(f.Identity); err != nil {
		return err
	}
	if err := v.disinherit(ctx); err != nil {
		return err
	}
	if err := v.NoteHousekeeping(func(h *source.Housekeeping) { *h = source.Housekeeping{Taken: f.Taken, Renew: true} }); err != nil {
		return err
	}
	v.renew.Store(true)
	if err := v.saveEpoch("fork:epoch", source.Epoch{Ours: f.Nonces, Location: &f.Location}); err != nil {
		return err
	}
	v.owner.location = nil
	return v.step("fork:finish", func() error { return unlinked(durable.Unlink(v.dirs.base, source.ForkFile)) })
}

// becomeClone replaces the identity. The file's inode is part of the instance, which changes too.
func (v *Volume) becomeClone(id source.Identity) error {
	if err := v.step("fork:identity", func() error { return source.ReplaceIdentity(v.dirs.base, id, source.CloneForm) }); err != nil {
		return err
	}
	here, err := v.whereabouts()
	if err != nil {
		return err
	}
	v.owner.clone.Store(true)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.id.ID, v.id.cloneOf, v.id.here, v.id.Instance = id.ID, id.CloneOf, here, here.String()
	v.group.ID = id.ID // only the owner writes references, and this mount has not been it
	return nil
}

// disinherit marks every registration as Apart. It also forgets the objects of segments that are
// still local, so that they are uploaded again and not evicted against the original's objects.
func (v *Volume) disinherit(ctx context.Context) error {
	if err := v.Complete(ctx); err != nil {
		return err
	}
	for inc, reg := range v.registry.All() {
		if reg.Apart {
			continue
		}
		reg.Apart = true
		if err := v.registry.Put("fork:registry", inc, reg); err != nil {
			return err
		}
	}
	for _, f := range v.allFiles() {
		if f.State() != Uploaded {
			continue
		}
		if err := v.GiveUpObject(f); err != nil {
			return err
		}
	}
	return nil
}

// ownIncarnation returns an incarnation of this volume for a shared record, which is the record's
// own unless that is inherited. It is derived from the inherited one, so that a renewal that is
// interrupted continues with the same.
func (v *Volume) ownIncarnation(rec marker.Record) (marker.Incarnation, error) {
	reg, err := v.registration(rec)
	if err != nil || !v.inherited(reg) {
		return rec.Incarnation, err
	}
	id := v.Identity()
	rec.Incarnation = xxh3.HashString128(id.ID + rec.Incarnation.String()).Bytes()
	v.registry.Lock() // one of the parallel renewals writes the entry
	defer v.registry.Unlock()
	if _, err := v.registration(rec); err == nil {
		return rec.Incarnation, nil
	}
	reg.Prefix, reg.Apart = source.PartitionKey(v.opt.Prefix, id.Name, reg.Path, rec.Incarnation), false
	return rec.Incarnation, v.registry.Put("renew:registry", rec.Incarnation, reg)
}
