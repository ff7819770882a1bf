package volume

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// eviction is one run of [Transfers.Evict].
type eviction struct {
	*Transfers
	p      *Partition
	s      Segment
	name   string        // the segment's name as the broker sees it
	fd     int           // the segment's file, open for reading and writing
	bounds layout.Bounds // the broker's checkpoints when the eviction began

	requested bool     // by an operator, who thereby agrees to a repair
	damaged   *Suspect // set if the eviction is a repair
	changes   int64    // the change counter for which a repair is decided
}

// Evict removes the local copy of an uploaded segment. If a condition for that is not met, it fails
// with a [*Refused] that names the condition. It returns when the disk space is free. It waits for
// local reads in flight, while new reads go to the store. The broker's open descriptors stay valid.
// If an earlier eviction or rehydration was interrupted, Evict finishes evicting the segment.
//
// Evict first confirms that the store has the object, and that the object is not marked as damaged.
// A segment whose object is lost becomes Local and is uploaded again. Nothing is evicted while the
// store is unreachable. Evict also makes the kernel write back its dirty pages of the segment (see
// drainDirtyPages). It refuses a damaged segment, unless that is [Suspect.Corrupt].
func (tr *Transfers) Evict(ctx context.Context, p *Partition, s Segment) error {
	return tr.evict(ctx, &eviction{p: p, s: s})
}

// evict completes an eviction that has only its parameters, and runs it.
func (tr *Transfers) evict(ctx context.Context, e *eviction) error {
	f := e.s.File
	e.Transfers = tr
	e.name = e.s.Name()

	// Without the broker's checkpoints, any segment may be one that log recovery still needs.
	bounds, err := tr.table.Bounds()
	if err != nil {
		tr.log.Warn("cannot evict", "reason", status.ReasonBounds, "err", err)
		return refuse(status.ReasonBounds)
	}

	f.mu.RLock()
	state := f.state
	interrupted := f.isInterrupted()
	f.mu.RUnlock()
	inFlight := (state == Evicting || state == Rehydrating) && !interrupted
	if state == Remote || inFlight {
		return refuse(status.ReasonRemote)
	}

	// During an outage, fail before anything is opened. An interrupted file may be truncated
	// already, and can then be finished without the store.
	if err := tr.storeCheck.backoffErr(); err != nil && !interrupted {
		return refuseUnavailable(err)
	}

	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	// Sync the data now, while no lock is held that the broker's requests would wait for.
	if err := linux.PathError("fsync", "", unix.Fsync(fd)); err != nil {
		return err
	}

	// On a full disk, the steps use up reserved space, which the freed space can replace.
	defer tr.disk.Reserve.Refill()

	e.fd = fd
	e.bounds = bounds
	if interrupted {
		return e.resume(ctx)
	}
	return e.run(ctx)
}

// run takes an uploaded segment through all steps of its eviction. After each step, the disk has a
// marker that leads to the object, and the inode keeps its data for as long as it is named N.log:
//
//	                      the segment's inode    N.uploaded  state
//	at first              N.log, the data        the marker  Uploaded
//	after renameToRemote  N.remote, the data     the marker  Evicting
//	after freeLocalData   N.remote, the marker   removed     Remote
func (e *eviction) run(ctx context.Context) error {
	if err := e.checkPreconditions(); err != nil {
		return err
	}
	if err := e.verifyStored(ctx); err != nil {
		return err
	}
	if err := e.refuseIfStoreHasBetter(ctx); err != nil {
		return err
	}
	if err := e.readBack(ctx); err != nil {
		return err
	}

	// verifyStored may have found damage. It can also take long, and the broker may have truncated the
	// log meanwhile.
	if err := e.checkPreconditions(); err != nil {
		return err
	}

	if e.damaged != nil && e.damaged.Record.Start == e.s.Start { // a renamed segment has no index
		if err := e.restoreIndexes(ctx, e.p, e.damaged.Record, e.s.File.Writable()); err != nil {
			return err
		}
	}

	// Save the parts that the broker reads at startup, so that it can start during an outage.
	pendingStartFile, err := e.writeStartFile(ctx)
	if err != nil {
		return err
	}

	if e.damaged != nil {
		if err := e.disk.Point("evict:resize", func() error { return e.restoreSize(ctx) }); err != nil {
			return err
		}
	}

	// If dirty pages may remain after the rename, undo it. Their write-back would need the store.
	if err := e.disk.Point("evict:leave", e.renameToRemote); err != nil {
		return err
	}
	err = e.drainDirtyPages(ctx)
	if err == nil && (e.requested || e.damaged != nil) {
		err = e.dropMountPages(ctx)
	}
	if err != nil {
		return cmp.Or(e.cancelEviction(e.s.File), err)
	}

	if err := e.freeLocalData(); err != nil {
		return err
	}
	if e.damaged != nil {
		e.damage.reportRepair(join(e.p.Path(), e.name), *e.damaged)
	}

	// A start file for which the disk was too full may fit now.
	if pendingStartFile != nil {
		e.writePendingStartFile(pendingStartFile)
	}
	return nil
}

// checkPreconditions checks the conditions of an eviction that need no store request.
func (e *eviction) checkPreconditions() error {
	f := e.s.File
	if err := e.checkRepairable(); err != nil {
		return err
	}
	if reason := e.p.Evictable(e.s.Start, e.bounds); reason != "" && e.damaged == nil {
		return refuse(reason)
	}

	// Another hard link, such as an operator's backup, would lose its data with the truncation.
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return linux.PathError("stat", e.name, err)
	}
	if st.Nlink > 1 && e.table.linkedByWAL(newLink(e.p.dir, e.name)) {
		return refuse(status.ReasonInWAL)
	}
	if st.Nlink > 1 {
		return refuse(status.ReasonLinked)
	}

	if e.awaitsRenewal() {
		return refuse(status.ReasonRenewing)
	}

	// Do not rename a file for which drainDirtyPages is bound to fail.
	if e.writeback.mayBeDirty(f) && !e.writeback.canFlush(f) {
		return refuse(status.ReasonDirtyPages)
	}
	return nil
}

// verifyStored confirms that the object can replace the local file. It catches two accidents:
//
//   - A cleanup job or a lifecycle rule has deleted the object since the upload. The segment is then
//     uploaded again.
//   - The file has changed while tierfs was not mounted. A file that the scan has found with a marker
//     is therefore examined like a suspect, once, unless its stamp rules that out (see [Stamps]).
func (e *eviction) verifyStored(ctx context.Context) error {
	f := e.s.File
	e.acceptStamp()

	before := f.snapshot()
	rec := before.rec
	if before.state != Uploaded {
		return refuse(status.ReasonChanged)
	}

	// Ask the store first, so that an outage does not cost a read of the whole file.
	stored, err := e.storeCheck.checkStored(ctx, rec)
	if errors.Is(err, objstore.ErrArchived) {
		e.storeCheck.noteArchived(f, rec)
	}
	if err != nil {
		return err
	}

	// A repair must have seen all that the broker has written.
	if e.damage.isSuspect(f) {
		if err := e.drainDirtyPages(ctx); err != nil {
			return err
		}
	}

	found := intact
	if f.needsCompare() || e.damage.isSuspect(f) {
		found, err = e.damage.examine(ctx, e.p, e.s, stored)
		if err != nil {
			return err
		}
	}
	if found == superseded {
		return refuse(status.ReasonChanged)
	}
	if stored {
		return e.damage.Compare(ctx, f) // renameToRemote checks the file again
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Uploaded || *f.rec != rec {
		return refuse(status.ReasonChanged)
	}

	message := "an object is lost; the local segment is intact and will be uploaded again"
	if found.isDamage() {
		message = "an object is lost, and the local segment is damaged; it will be uploaded as it is"
	}
	e.log.Error(message, "segment", e.name, "upload", rec.UploadID, alert.Event())
	return cmp.Or(e.markers.endUpload("evict:tombstone", f, byObjectLoss), refuse(status.ReasonLost))
}

// acceptStamp spares the segment its comparison if it has a valid stamp.
func (e *eviction) acceptStamp() {
	f := e.s.File
	if !f.needsCompare() { // the exclusive lock would wait for the broker's reads
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if e.stamps.isValid(f) {
		f.ensureTransfer().needsCompare = false
	}
}

// renameToRemote takes the file's lock, checks all conditions again, and renames N.log to N.remote.
// From then on, reads go to the store.
func (e *eviction) renameToRemote() error {
	f := e.s.File
	dir, err := e.disk.OpenDir(e.p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	// Save the segment's timestamps in N.uploaded. The truncation resets them, so after a crash an
	// old segment would look new to the broker's retention.
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return linux.PathError("stat", e.name, err)
	}
	err = e.disk.Step("evict:times", func() error { return setMarkerTimes(dir, e.name, linux.TimesOf(&st)) })
	if errors.Is(err, unix.ENOENT) {
		return refuse(status.ReasonChanged) // a mutation has removed the marker
	}
	if err != nil {
		return err
	}

	// Until now the broker could write, link, rename or delete the file. The lock keeps that from
	// happening between these checks and the rename.
	f.mu.Lock()
	defer f.mu.Unlock()
	if reason := e.lastBlocker(st.Mtim); reason != "" {
		return refuse(reason)
	}

	err = e.disk.Step("evict:rename", func() error {
		return e.disk.Swap(e.p.dir, func() error {
			return linux.Rename(dir, e.name, dir, backing.RemoteName(e.name), unix.RENAME_NOREPLACE)
		})
	})
	if err != nil {
		return err
	}
	f.setState(Evicting, byOperation)

	// The rename must be durable before the truncation. Otherwise a power failure could leave an
	// N.log without its data, which the broker would take for a corrupt segment.
	if err := e.disk.Step("evict:dirsync", func() error { return durable.SyncDir(dir) }); err != nil {
		return err
	}

	// Without this flag, as after the error above, the next Evict treats the file as interrupted.
	f.ensureTransfer().evicting = true
	e.table.fileChangedLocked(f)
	return nil
}

// lastBlocker returns why the segment cannot be evicted, or "". mtime is the one that N.uploaded has
// saved. The caller holds the file's lock.
func (e *eviction) lastBlocker(mtime unix.Timespec) layout.Reason {
	f := e.s.File
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return status.ReasonGone
	}

	switch {
	case f.state == Local:
		return status.ReasonChanged
	case f.state != Uploaded:
		return status.ReasonRemote
	case f.transferInfo().markerLink != newLink(e.p.dir, e.name) || st.Nlink == 0:
		return status.ReasonGone
	case st.Nlink > 1:
		return status.ReasonLinked
	case st.Mtim != mtime:
		return status.ReasonChanged
	}

	if e.damaged != nil {
		if !e.repairApplies() {
			return status.ReasonChanged
		}
		return ""
	}

	if st.Size != f.rec.Size { // the backing file has changed without the mount
		e.damage.Suspect(f)
	}
	if e.damage.isSuspect(f) {
		return status.ReasonChanged
	}
	return e.p.evictionBlocker(e.s.Start, e.bounds)
}

// With the write-back cache, the kernel may have dirty pages from a write(2) into an uploaded
// segment just before its eviction. Once the inode is truncated, writing these pages needs the
// store, and they would be lost during an outage. An eviction therefore drains them in the state
// Evicting, in which the file is named N.remote but still has its data:
//
//  1. tierfs invalidates the kernel's cached attributes of the file. From then on, the kernel sends
//     a GETATTR before each write(2). That request makes an evicting file local again, as it does a
//     remote file.
//  2. An fsync through the mount makes the kernel send the dirty pages that it has. A WRITE also
//     makes the file local again, and the eviction then finds that the file has changed.
//
// A file that is not open for writing needs neither step, because the kernel sent all its dirty
// pages at the last close. However, brokers keep all their segments open for writing.
//
// One race remains. A thread can enter write(2) before the first step, and not reach the file's
// lock until the second step has ended. Its data is then written to a remote segment.

// drainDirtyPages makes the kernel write back its dirty pages of a file that is being evicted. It
// fails with a [*Refused] if dirty pages may remain. The caller holds no lock, because the
// resulting WRITE requests take the file's lock.
func (e *eviction) drainDirtyPages(ctx context.Context) error {
	f := e.s.File
	if !e.writeback.mayBeDirty(f) {
		return nil
	}
	return e.disk.Point("evict:flush", func() error {
		return e.writeback.drain(ctx, f, e.fd, join(e.p.Path(), e.name))
	})
}

// freeLocalData truncates a file that is being evicted, and writes the marker into it. Taking the
// lock waits for the last local READ. If a write has renamed the file back in the meantime,
// freeLocalData fails with a [*Refused].
func (e *eviction) freeLocalData() error {
	f := e.s.File
	defer e.table.notifyAttrChange(f.handle)
	f.mu.Lock()
	defer f.mu.Unlock()

	f.ensureTransfer().evicting = false
	if f.state != Evicting {
		return refuse(status.ReasonChanged)
	}
	return e.markers.convertToMarker("evict", f, e.fd)
}

// cancelEviction undoes renameToRemote, unless a write has already done so.
func (tr *Transfers) cancelEviction(f *File) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ensureTransfer().evicting = false
	if f.state != Evicting {
		return nil
	}
	return tr.markers.undoEviction(f)
}

// OnEvicting sets the function that makes the kernel forget the attributes of an inode. The
// function returns when that is done, or false if the kernel can no longer be reached. It is called
// with no lock held.
func (tr *Transfers) OnEvicting(f func(linux.Handle) bool) { tr.writeback.invalidateAttrs.Store(&f) }

// awaitsRenewal reports whether a shared object may be unprotected. After an operator has taken
// ownership, the previous owner may release the marker's reference before this volume has a new one.
func (e *eviction) awaitsRenewal() bool { return e.s.Record.Shared() && e.renewer.pending.Load() }
