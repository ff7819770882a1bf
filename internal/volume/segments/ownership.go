package segments

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// ownershipOptions connects an ownership.Manager to a volume whose registry is loaded.
func ownershipOptions(v *Volume) ownership.Options {
	location := backing.Location{URL: v.opt.Location, Prefix: v.opt.Prefix}
	if v.opt.Share.Group != "" {
		location.Shared = storefmt.JoinKey(v.opt.Share.Prefix, sharekey.Dir)
	}
	return ownership.Options{
		Root: v.root, StateDir: v.dirs.base, Volume: ownedVolume{v}, Registry: v.registry,
		Store: v.opt.Store, Unconditional: v.opt.Unconditional, Location: location, Name: v.opt.Name,
		TakeOwnership: v.opt.TakeOwnership, Takeover: v.opt.Takeover,
		Step: v.step, Point: v.point, Log: v.log,
	}
}

// ownedVolume implements [ownership.Volume], so that Volume need not export these methods.
type ownedVolume struct{ v *Volume }

func (o ownedVolume) FindSegments(ctx context.Context, evictedOnly bool) (ownership.Sample, error) {
	found, total, checked, err := o.v.sampleObjects(ctx, evictedOnly)
	return ownership.Sample{Found: found, Checked: checked, Total: total}, err
}

func (o ownedVolume) ConfirmsStore(ctx context.Context) bool {
	found, _, checked, _ := o.v.sampleScannedObjects(ctx, false) // after an error, found is false and checked is not 0
	return found || checked == 0 && o.v.Unread() == 0
}

func (o ownedVolume) FirstMissing(ctx context.Context) (string, error) { return o.v.firstMissing(ctx) }

func (o ownedVolume) RequireFormat(need backing.FormatVersion) error { return o.v.format.require(need) }

func (o ownedVolume) NoteTakeover(at time.Time) error {
	return o.requestRenewal(func(h *backing.Housekeeping) {
		h.Taken = at
		h.Renew = true
	})
}

// Disinherit marks every registration as Apart, and resets the housekeeping state. It also forgets
// the objects of segments that are still local, so that these segments are uploaded again and not
// evicted against the original's objects.
func (o ownedVolume) Disinherit(ctx context.Context, fork backing.Fork) error {
	v := o.v
	v.group.ID = fork.Identity.ID // only the owner writes references, and this mount has not been the owner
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
	return o.requestRenewal(func(h *backing.Housekeeping) { *h = backing.Housekeeping{Taken: fork.Taken, Renew: true} })
}

// requestRenewal persists a change of the housekeeping state that sets Renew, and then schedules
// the renewal of the volume's references.
func (o ownedVolume) requestRenewal(change func(*backing.Housekeeping)) error {
	if err := o.v.NoteHousekeeping(change); err != nil {
		return err
	}
	o.v.mustRenew.Store(true)
	return nil
}
