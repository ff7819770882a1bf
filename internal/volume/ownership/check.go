package ownership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// force says whether a mount may claim a volume that the store attributes to another owner. Each
// level permits more than the one before.
type force int

const (
	forceNone    force = iota
	forceSetting       // Options.TakeOwnership, which may have been left in the settings by mistake
	forceCommand       // Manager.Take
	forceLost          // Manager.Take, even if the store lacks the evicted segments
)

// MissingGrace is how long the owner object must be missing before a mount recreates it.
const MissingGrace = time.Minute

// Check verifies that the store names this mount as the owner. The first successful call claims the
// volume for the mount's epoch. Check fails with [ErrNotOwner] or with the store's error. Either
// can be temporary, so the caller checks again periodically.
func (m *Manager) Check(ctx context.Context) error { return m.decide(ctx, forceNone) }

// CheckDeletion is [Manager.Check] for a caller that frees space. It also succeeds if only a full store
// prevents the claim, and this is the disk and the machine of the last claim. A disk that seems to have
// moved does not pass, because the original cannot write heartbeats either.
func (m *Manager) CheckDeletion(ctx context.Context) error {
	err := m.Check(ctx)
	if isClaimPending(err) {
		return nil
	}
	return err
}

// claimPending is the error of a claim that [Manager.CheckDeletion] does without.
type claimPending struct{ error }

func (e claimPending) Unwrap() error { return e.error }

func isClaimPending(err error) bool { return errors.As(err, new(claimPending)) }

// Take makes this mount the owner at an operator's request. It fails with [ErrNotOwner] if another
// running volume has the same name, or if the store has none of the evicted segments and lost is
// false. If the location differs from the recorded one, Take moves or forks the volume.
func (m *Manager) Take(ctx context.Context, lost bool) error {
	if lost {
		return m.decide(ctx, forceLost)
	}
	return m.decide(ctx, forceCommand)
}

// decide runs a check and publishes the result if it is conclusive.
func (m *Manager) decide(ctx context.Context, f force) error {
	release, err := m.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	// The setting applies only to a mount's first claim. A later check, or the next daemon after a
	// takeover, would take the volume back from a mount that an operator has chosen since.
	spent := m.claimed || (m.opt.Takeover && m.snapshot().saved.Claimed)
	if f == forceNone && m.opt.TakeOwnership && !spent {
		f = forceSetting
	}
	err = m.check(ctx, f)
	if err == nil || errors.Is(err, ErrNotOwner) || isClaimPending(err) {
		m.mu.Lock()
		m.verdict = err
		m.mu.Unlock()
	}
	m.claimed = m.claimed || err == nil
	return err
}

// check compares the owner object with the mount's state, and claims the volume if it may. The
// caller holds m.checking.
func (m *Manager) check(ctx context.Context, f force) error {
	if !m.claimed {
		if err := m.checkLocation(ctx, f); err != nil {
			return err
		}
	}
	owner, err := m.readOwner(ctx, m.OwnerKey())
	if errors.Is(err, objstore.ErrNotFound) {
		return m.claimMissing(ctx, f)
	}
	if err != nil {
		return err
	}
	m.missingSince = time.Time{}
	s := m.snapshot()
	switch {
	case s.isOwner(owner):
		if m.claimed {
			m.saveRefused(false)
			return nil
		}
		return m.saveClaimed(s.saved.HeartbeatEpochs) // the claim succeeded, but its response was lost
	case s.cloneOf != "" && owner.Volume == s.cloneOf && !s.saved.Claimed && slices.Contains(s.saved.Ours, owner.Nonce):
		return m.claim(ctx, false) // a released version let this disk claim here before the fork
	case owner.Volume != s.ID:
		return m.claimName(ctx, owner, f)
	}
	reason, err := m.conflict(ctx, owner)
	switch {
	case err != nil:
		return err
	case reason == "":
		err := m.succeed(ctx, owner)
		if errors.Is(err, objstore.ErrFull) && s.host.relationTo(owner) == original {
			return claimPending{err}
		}
		return err
	case f == forceNone:
		m.saveRefused(true)
		return fmt.Errorf("%w: %s", ErrNotOwner, reason)
	}
	return m.takeFrom(ctx, owner, f, reason)
}

// heartbeatDelay bounds the time from the persisting of a serial number to the store's date of its
// heartbeat.
const heartbeatDelay = time.Minute

// succeed claims the volume after the previous mount of this backing directory. If that mount has
// died, the directory may be a snapshot from after its last heartbeat, and lack its last uploads.
func (m *Manager) succeed(ctx context.Context, previous bucket.Owner) error {
	heartbeat, stored, err := m.heartbeats.read(ctx, previous.Epoch)
	if err != nil {
		return err
	}
	if heartbeat.Unmounted || stored.IsZero() {
		return m.claim(ctx, false)
	}

	now, err := objstore.Clock(ctx, m.opt.Store, m.opt.Location.Prefix)
	if err != nil {
		return fmt.Errorf("read the store's clock: %w", err)
	}
	if err := m.opt.Volume.NoteUnconfirmed(backing.Period{From: stored.Add(-heartbeatDelay), To: now}); err != nil {
		return fmt.Errorf("record the end of the previous mount: %w", err)
	}
	return m.claim(ctx, false)
}

// isOwner reports whether an owner object names this mount.
func (s state) isOwner(owner bucket.Owner) bool {
	return owner.Epoch == s.Epoch && owner.Nonce == s.Nonce && owner.Instance == s.Instance
}

// claimMissing handles a missing owner object. If the volume once had one, the store may be the
// wrong one, may not be mounted, or may have responded wrongly. The mount then claims only at an
// operator's request, or if the object stays missing while the store has the volume's segments.
//
// A known copy needs that request. Shared segments outlive a volume that gc has removed, and the
// copy's own records would then enter the cluster's logs.
func (m *Manager) claimMissing(ctx context.Context, f force) error {
	s := m.snapshot()
	if !s.saved.Claimed && !m.claimed {
		return m.claim(ctx, true)
	}
	if f != forceNone {
		return m.takeFrom(ctx, bucket.Owner{}, f, m.OwnerKey()+" is missing")
	}
	if m.refused {
		m.saveRefused(true) // the disk may have been full
	}
	was := parseInstance(cmp.Or(s.saved.Instance, s.Instance)) // its fsid can change with a reboot
	if m.refused || s.saved.Refused || was.handle != s.host.handle || was.machine != s.host.machine {
		return fmt.Errorf("%w: %w (%s), and the directory is a copy, was moved, or was rolled back; "+
			"check that this is the right store; %s", ErrNotOwner, backing.ErrOwnerMissing, m.OwnerKey(), howToTake)
	}
	if m.missingSince.IsZero() {
		m.missingSince = time.Now()
	}
	if time.Since(m.missingSince) >= MissingGrace {
		sample, err := m.opt.Volume.FindSegments(ctx, false)
		if err != nil {
			return err
		}
		if sample.Found {
			m.opt.Log.Warn("the volume's owner object is missing but its segments are in the store; claiming the volume again", "object", m.OwnerKey())
			return m.claim(ctx, true)
		}
	}
	return fmt.Errorf("%w: %w (%s), although this volume had one: is this the right store, and is it mounted? "+
		"if its objects were deleted, undelete them; tierfs checks again every minute; if they are lost for good, "+
		"mount with --take-ownership, or run `tierfs take-ownership` on this mount", ErrNotOwner, backing.ErrOwnerMissing, m.OwnerKey())
}

// takeFrom claims the volume at an operator's request. owner is zero if there is no owner object.
func (m *Manager) takeFrom(ctx context.Context, owner bucket.Owner, f force, reason string) error {
	if err := m.verifyStore(ctx, f); err != nil {
		return err
	}
	// An extrapolated time could precede the former owner's last upload, which would then be swept.
	now, err := objstore.Clock(ctx, m.opt.Store, m.opt.Location.Prefix)
	if err == nil {
		err = m.opt.Volume.NoteTakeover(now)
	}
	if err != nil {
		return fmt.Errorf("record the takeover of the volume: %w", err)
	}
	m.opt.Log.Warn("taking ownership of the volume", "reason", reason, "from", owner.Instance)
	if owner.Epoch >= m.snapshot().Epoch {
		m.setEpoch(owner.Epoch + 1)
	}
	return m.claim(ctx, owner.Epoch == 0)
}

// verifyStore fails with [ErrNotOwner] if the volume has evicted segments and the store has none of
// them, because a claim would then split the volume between two stores. forceLost skips the check.
func (m *Manager) verifyStore(ctx context.Context, f force) error {
	if f == forceLost {
		return nil
	}
	sample, err := m.opt.Volume.FindSegments(ctx, true)
	if err != nil || sample.Found || sample.Checked == 0 {
		return err
	}
	return fmt.Errorf("%w, and did not take ownership: tierfs checked %d of %s and found none in this store; "+
		"is it the right store, and is it mounted? if the segments are permanently lost, run `tierfs take-ownership --lost`",
		ErrNotOwner, sample.Checked, english.Plural(sample.Total, "evicted segment", ""))
}
