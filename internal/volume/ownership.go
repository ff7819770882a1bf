package volume

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// ownedVolume implements [ownership.Volume], so that the volume's parts need not export these
// methods.
type ownedVolume struct {
	table     *Table
	stamps    *Stamps
	scanner   *Scanner
	transfers *Transfers
	renewer   *Renewer
	disk      *disk.Disk
	group     *share.Group
	registry  *backing.Registry
	store     objstore.Store
}

func (o *ownedVolume) FindSegments(ctx context.Context, evictedOnly bool) (ownership.Sample, error) {
	found, total, checked, err := o.sampleObjects(ctx, evictedOnly)
	return ownership.Sample{Found: found, Checked: checked, Total: total}, err
}

func (o *ownedVolume) ConfirmsStore(ctx context.Context) bool {
	found, _, checked, _ := o.sampleScannedObjects(ctx, false) // after an error, found is false and checked is not 0
	return found || (checked == 0 && o.scanner.Remaining() == 0)
}

func (o *ownedVolume) NoteTakeover(at time.Time) error {
	return o.requestRenewal(func(h *backing.Housekeeping) {
		h.Taken = at
		h.Renew = true
	})
}

func (o *ownedVolume) NoteUnconfirmed(p backing.Period) error {
	return o.disk.Housekeeping.Update(func(h *backing.Housekeeping) { h.AddUnconfirmed(p) })
}

// Disinherit marks every registration as Apart, and resets the housekeeping state. It also forgets
// the objects of segments that are still local, so that these segments are uploaded again and not
// evicted against the original's objects.
func (o *ownedVolume) Disinherit(ctx context.Context, fork backing.Fork) error {
	o.group.ID = fork.Identity.ID // only the owner writes references, and this mount has not been the owner
	if err := o.scanner.Wait(ctx); err != nil {
		return err
	}
	for inc, reg := range o.registry.All() {
		if reg.Apart {
			continue
		}
		reg.Apart = true
		if err := o.registry.Put("fork:registry", inc, reg); err != nil {
			return err
		}
	}
	for _, f := range o.table.allFiles() {
		if f.State() != Uploaded {
			continue
		}
		if err := o.transfers.releaseUnlessDamaged(ctx, f); err != nil {
			return err
		}
	}
	return o.requestRenewal(func(h *backing.Housekeeping) { *h = backing.Housekeeping{Taken: fork.Taken, Renew: true} })
}

// requestRenewal persists a change of the housekeeping state that sets Renew, and then schedules
// the renewal of the volume's references.
func (o *ownedVolume) requestRenewal(change func(*backing.Housekeeping)) error {
	if err := o.disk.Housekeeping.Update(change); err != nil {
		return err
	}
	o.stamps.updateScope()
	o.renewer.pending.Store(true)
	return nil
}
