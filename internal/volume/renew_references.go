package volume

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// A mount that has taken ownership of its volume from another disk or machine cannot rely on the
// references in its markers. The previous owner may have deleted them, or may be about to. Each
// shared object therefore gets a new reference before the volume evicts or deletes anything.

// parallelRenewals is the number of references that are renewed in parallel.
const parallelRenewals = 8

// A Renewer replaces the references of a volume that has changed its owner.
type Renewer struct {
	table     *Table
	scanner   *Scanner
	transfers *Transfers
	markers   *markerSteps
	disk      *disk.Disk
	group     *share.Group
	owner     *ownership.Manager
	registry  *backing.Registry
	log       *slog.Logger

	pending atomic.Bool // the markers' references are unreliable

	mu      sync.Mutex            // guards renewed; a leaf lock
	renewed map[marker.RefID]bool // the references that Renew has created
}

// Renew creates a new reference for every shared object of the volume, if this mount has taken
// ownership from another one. A segment with an intact local copy is uploaded again instead, which
// adopts the existing object. After an error, Renew can be called again, and skips the markers that
// this process has already renewed.
func (rn *Renewer) Renew(ctx context.Context) error {
	if !rn.pending.Load() {
		return nil
	}
	if err := rn.scanner.Wait(ctx); err != nil {
		return err
	}
	began := rn.disk.Housekeeping.Read().Taken
	var renewed, lost atomic.Int64
	g, renewing := errgroup.WithContext(objstore.WithPriority(ctx, objstore.DiskPressure))
	g.SetLimit(parallelRenewals)
	for _, f := range rn.table.allFiles() {
		if rec, ok := f.Record(); !ok || !rec.Shared() || rn.isRenewed(rec) {
			continue
		}
		g.Go(func() error {
			err := rn.renewReference(renewing, f)
			if errors.Is(err, objstore.ErrNotFound) {
				lost.Add(1)
				rn.log.Error("a shared object was deleted before this mount took ownership of the volume", "err", err, alert.Event())
				return nil
			}
			renewed.Add(1)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("renew the volume's references to shared objects: %w", err)
	}
	err := rn.disk.Housekeeping.Update(func(h *backing.Housekeeping) { h.Renew = h.Renew && !h.Taken.Equal(began) })
	if err != nil {
		return err
	}
	rn.pending.Store(rn.disk.Housekeeping.Read().Renew)
	rn.log.Info("renewed the volume's references to shared objects", "objects", renewed.Load(), "lost", lost.Load())
	return nil
}

// isRenewed reports whether this process has created the marker's reference after it took
// ownership.
func (rn *Renewer) isRenewed(rec marker.Marker) bool {
	rn.mu.Lock()
	defer rn.mu.Unlock()
	return rn.renewed[rec.RefID]
}

// renewReference creates a new reference to a segment's object, and writes a tombstone for the old
// reference.
func (rn *Renewer) renewReference(ctx context.Context, f *File) error {
	rec, ok := f.Record()
	if !ok {
		return nil
	}
	if f.State() == Uploaded {
		err := rn.transfers.releaseUnlessDamaged(ctx, f)
		if err != nil || f.State() == Local {
			return err
		}
	}
	if !rn.markers.mayTakeReference(f) {
		return nil
	}
	reg, err := rn.registry.Lookup(rec)
	if err != nil {
		return err
	}
	next := rec
	next.RefID = marker.NewRefID()
	next.Incarnation, err = rn.owner.OwnIncarnation(rec)
	if err != nil {
		return err
	}
	steps := switchSteps{intent: "renew:intent", adopt: "renew:hold", abort: "renew:abort", intentGone: "renew:intent-gone"}
	err = rn.markers.switchMarker(steps, f, rec, next, func() error {
		err := remote.Of(reg, next).Adopt(ctx, rn.group)
		if errors.Is(err, share.ErrNotAdoptable) && !errors.Is(err, objstore.ErrNotFound) {
			// Keep the new reference anyway. The segment has no other copy, and the deletion notice
			// of a mount that has died is never removed. The reference stops every deletion that
			// has not passed its final check.
			rn.log.Warn("renewed the reference to a shared object, but the object may still be lost; run `tierfs check`", "err", err, alert.Event())
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	rn.mu.Lock()
	defer rn.mu.Unlock()
	rn.renewed[next.RefID] = true
	return nil
}
