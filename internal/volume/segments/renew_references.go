package segments

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/store/share"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// A mount that has taken ownership of its volume from another disk or machine cannot rely on the
// references in its markers. The previous owner may have deleted them, or may be about to. Each
// shared object therefore gets a new reference before the volume evicts or deletes anything.

// ReasonRenewing means that a shared segment stays local until [Volume.RenewHolds] has renewed the
// volume's references.
const ReasonRenewing layout.Reason = "the volume was taken over, and does not hold its object yet"

// parallelRenewals is the number of references that are renewed in parallel.
const parallelRenewals = 8

// RenewHolds creates a new reference for every shared object of the volume, if this mount has taken
// ownership from another one. A segment that is also local is uploaded again instead, which adopts
// the existing object. After an error, RenewHolds can be called again, and skips the markers that
// this process has already renewed.
func (v *Volume) RenewHolds(ctx context.Context) error {
	if !v.mustRenew.Load() {
		return nil
	}
	if err := v.Complete(ctx); err != nil {
		return err
	}
	began := v.Housekeeping().Taken
	var renewed, lost atomic.Int64
	g, renewing := errgroup.WithContext(objstore.WithPriority(ctx, objstore.Pressed))
	g.SetLimit(parallelRenewals)
	for _, f := range v.allFiles() {
		if rec, ok := f.Record(); !ok || !rec.Shared() || v.isRenewed(rec) {
			continue
		}
		g.Go(func() error {
			err := v.renewReference(renewing, f)
			if errors.Is(err, objstore.ErrNotFound) {
				lost.Add(1)
				v.log.Error("a shared object was deleted before this mount took ownership of the volume", "err", err, alert.Event())
				return nil
			}
			renewed.Add(1)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("renew the volume's references to shared objects: %w", err)
	}
	err := v.NoteHousekeeping(func(h *backing.Housekeeping) { h.Renew = h.Renew && !h.Taken.Equal(began) })
	if err != nil {
		return err
	}
	v.mustRenew.Store(v.Housekeeping().Renew)
	v.log.Info("renewed the volume's references to shared objects", "objects", renewed.Load(), "lost", lost.Load())
	return nil
}

// isRenewed reports whether this process has created the marker's reference after it took
// ownership.
func (v *Volume) isRenewed(rec marker.Record) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.renewed[rec.Hold]
}

// renewReference creates a new reference to a segment's object, and writes a tombstone for the old
// reference.
func (v *Volume) renewReference(ctx context.Context, f *File) error {
	rec, ok := f.Record()
	if !ok {
		return nil
	}
	if f.State() == Uploaded {
		return v.GiveUpObject(f)
	}
	reg, err := v.registry.Lookup(rec)
	if err != nil {
		return err
	}
	next := rec
	next.Hold = marker.NewHoldID()
	next.Incarnation, err = v.owner.OwnIncarnation(rec)
	if err != nil {
		return err
	}
	intent := backing.UploadFile(next)
	if err := v.step("renew:intent", func() error { return marker.Write(v.dirs.intents, intent, next) }); err != nil {
		return err
	}
	err = v.point("renew:hold", func() error {
		err := remote.Of(reg, next).Adopt(ctx, v.group)
		if errors.Is(err, share.ErrNotAdoptable) && !errors.Is(err, objstore.ErrNotFound) {
			// Keep the new reference anyway. The segment has no other copy, and the deletion notice
			// of a mount that has died is never removed. The reference stops every deletion that
			// has not passed its final check.
			v.log.Warn("renewed the reference to a shared object, but the object may still be lost; run `tierfs check`", "err", err, alert.Event())
			return nil
		}
		return err
	})
	if err == nil {
		err = v.replaceMarker(f, rec, next)
	}
	if err != nil {
		return errors.Join(err, v.deletions.MoveMarker("renew:abort", v.dirs.intents, intent, next))
	}
	v.mu.Lock()
	v.renewed[next.Hold] = true
	v.mu.Unlock()
	if next.Incarnation != rec.Incarnation { // a start file records the incarnation
		if err := v.rebindStartFile(f, rec, next); err != nil {
			v.log.Warn("a startup of the broker will read this segment from the store", "object", reg.Key(next, storefmt.LogSuffix), "err", err)
		}
	}
	return v.step("renew:intent-gone", func() error { return durable.Unlink(v.dirs.intents, intent) })
}

// replaceMarker replaces the marker rec of a remote segment with next. N.uploaded has the new
// marker until the segment's inode has it. The tombstone for rec is written first, which is safe
// because the scan removes that tombstone if the inode still contains rec.
func (v *Volume) replaceMarker(f *File, rec, next marker.Record) error {
	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	f.mu.Lock()
	defer f.mu.Unlock()
	at, ok := f.primaryLink()
	if f.state != Remote || f.rec != rec || !ok {
		return refuse(ReasonChanged)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", at.name, err)
	}
	if err := v.deletions.CopyMarker("renew:tombstone", rec); err != nil {
		return err
	}
	dir, err := v.openDir(at.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err := v.step("renew:record", func() error { return writeUploadedMarker(dir, at.name, next, timesOf(&st)) }); err != nil {
		return err
	}
	emptied, err := v.writeInodeMarker("renew:mark", fd, next, timesOf(&st))
	if err != nil && !emptied {
		return err
	}
	f.rec, f.ensureTransfer().markerLink = next, at
	if err != nil { // the same state as after a disk error during an eviction
		f.setState(Filling, byOperation)
		f.ensureTransfer().times = timesOf(&st)
		v.log.Error("cannot write a segment's marker; using the marker in its .uploaded file", "segment", at.name, "err", err)
		return nil
	}
	err = v.removeUploadedMarker("renew:beside", f)
	f.endTransfer()
	return err
}
