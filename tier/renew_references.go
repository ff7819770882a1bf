package tier

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// A source that has taken its volume over from another one cannot rely on the holds in its records: the other one may have given them back, or be
// about to. So each shared object gets a new hold before anything of the volume is evicted or deleted.

// ReasonRenewing: see above.
const ReasonRenewing layout.Reason = "the volume was taken over, and does not hold its object yet"

// parallelRenewals is how many renewals use the store at the same time.
const parallelRenewals = 8

// RenewHolds gives every shared object of the volume a new hold, if the volume was taken over. A segment that is local as well is uploaded again, which
// finds its object. It can be called again after an error, and goes on where it was as far as the new holds are in the records.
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
				v.log.Error("a shared object was deleted before this mount took ownership of the volume", "err", err)
				return nil
			}
			renewed.Add(1)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("renew the volume's references to shared objects: %w", err)
	}
	err := v.NoteHousekeeping(func(h *source.Housekeeping) { h.Renew = h.Renew && !h.Taken.Equal(began) })
	if err != nil {
		return err
	}
	v.mustRenew.Store(v.Housekeeping().Renew)
	v.log.Info("renewed the volume's references to shared objects", "objects", renewed.Load(), "lost", lost.Load())
	return nil
}

// isRenewed reports whether this process has made the record's hold since the volume was taken over.
func (v *Volume) isRenewed(rec marker.Record) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.renewed[rec.Hold]
}

// renewReference gives a segment's object a new hold, and the old one a tombstone.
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
	if next.Incarnation, err = v.owner.OwnIncarnation(rec); err != nil {
		return err
	}
	intent := source.UploadFile(next)
	if err := v.step("renew:intent", func() error { return marker.Write(v.dirs.intents, intent, next) }); err != nil {
		return err
	}
	err = v.point("renew:hold", func() error {
		err := remote.Of(reg, next).Adopt(ctx, v.group)
		if errors.Is(err, share.ErrNotAdoptable) && !errors.Is(err, objstore.ErrNotFound) {
			// The segment has no other copy, and the mark of a mount that died stays for good. The new hold ends each deletion that is not decided yet.
			v.log.Warn("renewed the reference to a shared object, but the object may still be lost; run `tierfs check`", "err", err)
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
	if next.Incarnation != rec.Incarnation { // a start file names the incarnation
		if err := v.rebindStartFile(f, rec, next); err != nil {
			v.log.Warn("a startup of the broker will read this segment from the store", "object", reg.Key(next, source.LogSuffix), "err", err)
		}
	}
	return v.step("renew:intent-gone", func() error { return durable.Unlink(v.dirs.intents, intent) })
}

// replaceMarker writes the new record of a remote segment. It stands beside the segment until the segment's own inode has it. The tombstone of the old
// one comes first: a start removes it if the inode still has that record.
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
	if err != nil { // as after an eviction that the disk has failed
		f.setState(Filling, byOperation)
		f.ensureTransfer().times = timesOf(&st)
		v.log.Error("cannot write a segment's marker; using the marker in its .uploaded file", "segment", at.name, "err", err)
		return nil
	}
	err = v.removeUploadedMarker("renew:beside", f)
	f.endTransfer()
	return err
}
