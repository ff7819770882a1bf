package segments

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/objstore"
)

// These are the reasons for which a segment is not evicted.
const (
	ReasonActive     layout.Reason = "active"
	ReasonFloor      layout.Reason = "above the uploaded prefix"
	ReasonNotYet     layout.Reason = "not uploaded yet"
	ReasonLinked     layout.Reason = "hard links"
	ReasonChanged    layout.Reason = "changed since its upload"
	ReasonBounds     layout.Reason = "checkpoints cannot be read"
	ReasonGone       layout.Reason = "gone"
	ReasonRemote     layout.Reason = "remote already"
	ReasonQuarantine layout.Reason = "quarantined"
	ReasonLost       layout.Reason = "its object is lost"
	ReasonAway       layout.Reason = "the store does not answer"
	ReasonArchived   layout.Reason = "its object is in an archive class"
)

// Evictable returns why a segment of the partition must stay local now, or "" if it may be evicted.
// It consults only the catalog, and [Volume.Evict] also checks for hard links and changes. Calling
// it for every segment of a partition takes linear time in total.
func (p *Partition) Evictable(start uint64, bounds layout.Bounds) layout.Reason {
	var buf [8]segmentEntry
	p.v.mu.RLock()
	reason := p.reasonLocal()
	floor := p.prefixLen(uploadedPrefix)
	version := p.version
	i, ok := p.find(start)
	earlier := buf[:0]
	var own, next segmentEntry
	if ok {
		own = p.segments[i]
		earlier = append(earlier, p.segments[min(floor, i):i]...)
	}
	active := i+1 >= len(p.segments)
	if !active {
		next = p.segments[i+1]
	}
	p.v.mu.RUnlock()
	switch {
	case reason != "":
		return reason
	case !ok:
		return ReasonGone
	case active:
		return ReasonActive
	}
	n := 0
	for n < len(earlier) && earlier[n].countsAsUploaded() {
		n++
	}
	if n > 0 {
		p.extendPrefix(uploadedPrefix, floor+n, version)
	}
	if n < len(earlier) {
		return ReasonFloor
	}
	if own.isEmpty() {
		return ReasonEmpty
	}
	switch own.file.State() {
	case Local:
		return ReasonNotYet
	case Quarantined:
		return ReasonQuarantine
	case Leaving, Remote, Filling:
		return ReasonRemote
	}
	if own.file.Archived() {
		return ReasonArchived
	}
	return p.BlockedBy(bounds, next.start)
}

// eviction is one run of [Volume.Evict].
type eviction struct {
	v      *Volume
	p      *Partition
	s      Segment
	name   string        // the segment's name as the broker sees it
	fd     int           // the segment's file, open for reading and writing
	bounds layout.Bounds // the broker's checkpoints when the eviction began
}

// Evict removes the local copy of an uploaded segment. If a condition for that is not met, it fails
// with a [*Refused] that names the condition. It returns when the disk space is free. It waits for
// local reads in flight, while new reads go to the store. The broker's open descriptors stay valid.
// If an earlier eviction or rehydration was interrupted, Evict finishes evicting the segment.
//
// Evict first confirms that the store has the object, and that the object is not marked as damaged.
// A segment whose object is lost becomes Local and is uploaded again. Nothing is evicted while the
// store is unreachable. Evict also makes the kernel write back its dirty pages of the segment (see
// drainDirtyPages).
func (v *Volume) Evict(ctx context.Context, p *Partition, s Segment) error {
	f := s.File
	bounds, err := v.Bounds()
	if err != nil {
		v.log.Warn("cannot evict", "reason", ReasonBounds, "err", err)
		return refuse(ReasonBounds)
	}
	f.mu.RLock()
	state := f.state
	interrupted := f.isInterrupted()
	f.mu.RUnlock()
	if state == Remote || (state == Leaving || state == Filling) && !interrupted {
		return refuse(ReasonRemote)
	}
	if err := v.storeCheck.backoffErr(); err != nil && !interrupted {
		return refuseUnavailable(err) // fail before anything is opened
	}
	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := sys.PathError("fsync", "", unix.Fsync(fd)); err != nil {
		return err
	}
	defer v.reserve.Refill()
	e := &eviction{v: v, p: p, s: s, name: s.Name(), fd: fd, bounds: bounds}
	if interrupted {
		return e.resume(ctx)
	}
	return e.run(ctx)
}

// run takes an uploaded segment through all steps of its eviction.
func (e *eviction) run(ctx context.Context) (err error) {
	if err := e.checkPreconditions(); err != nil {
		return err
	}
	if err := e.verifyStored(ctx); err != nil {
		return err
	}
	// Check again, because verifyStored can take long.
	if reason := e.p.Evictable(e.s.Start, e.bounds); reason != "" {
		return refuse(reason)
	}
	pendingStartFile, err := e.writeStartFile()
	if err != nil {
		return err
	}
	if err := e.v.point("evict:leave", e.renameToRemote); err != nil {
		return err
	}
	if err := e.drainDirtyPages(ctx); err != nil {
		return cmp.Or(e.v.cancelEviction(e.s.File), err)
	}
	if err := e.freeLocalData(); err != nil {
		return err
	}
	if pendingStartFile != nil {
		e.writePendingStartFile(pendingStartFile)
	}
	return nil
}

// checkPreconditions checks the conditions of an eviction that need no store request.
func (e *eviction) checkPreconditions() error {
	v := e.v
	f := e.s.File
	if reason := e.p.Evictable(e.s.Start, e.bounds); reason != "" {
		return refuse(reason)
	}
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return sys.PathError("stat", e.name, err)
	}
	if st.Nlink > 1 {
		return refuse(ReasonLinked)
	}
	if e.s.Record.Shared() && v.mustRenew.Load() {
		return refuse(ReasonRenewing)
	}
	if v.writeback.mayBeDirty(f) && !v.writeback.canFlush(f) {
		return refuse(ReasonUnsent)
	}
	return nil
}

// verifyStored confirms that the store still has the segment's object, which a cleanup job or a
// lifecycle rule may have deleted since the upload. If the scan found the file with its marker,
// verifyStored also compares the file with the marker's checksum, because the file may have changed
// while tierfs was not mounted. The store request comes first, because the store may be unreachable
// and reading the file takes long.
func (e *eviction) verifyStored(ctx context.Context) error {
	v := e.v
	f := e.s.File
	if f.needsCompare() {
		if err := v.writeback.flushSegment(ctx, e.p, e.s, e.fd); err != nil {
			return err
		}
	}
	f.mu.RLock()
	state := f.state
	rec := f.rec
	before := f.changes.Load()
	found := f.transferInfo().needsCompare
	same := !found || f.transferInfo().compared == before+1
	f.mu.RUnlock()
	if state != Uploaded {
		return refuse(ReasonChanged)
	}
	stored, err := v.checkStored(ctx, rec)
	if errors.Is(err, objstore.ErrArchived) {
		v.noteArchived(f, rec)
	}
	if err != nil || stored && !found {
		return err // renameToRemote checks the file again
	}
	if !same {
		if same, err = f.equalsObject(ctx, e.fd, rec, stored); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Uploaded || f.rec != rec || f.changes.Load() != before {
		return refuse(ReasonChanged)
	}
	why := ReasonLost
	switch {
	case same && stored:
		f.ensureTransfer().needsCompare = false
		return nil
	case same:
		f.ensureTransfer().compared = before + 1
		v.log.Error("an object is lost; the local segment is intact and will be uploaded again", "segment", f.transferInfo().markerLink.name, "upload", rec.UploadID, alert.Event())
	default:
		why = ReasonChanged
		v.log.Warn("a segment does not match its marker; it will be uploaded again", "segment", f.transferInfo().markerLink.name)
	}
	if err := v.tombstoneUpload("evict:tombstone", f); err != nil {
		return err
	}
	return refuse(why)
}

// renameToRemote takes the file's lock, checks all conditions again, and renames N.log to N.remote.
// From then on, reads go to the store.
func (e *eviction) renameToRemote() error {
	v := e.v
	f := e.s.File
	dir, err := v.openDir(e.p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return sys.PathError("stat", e.name, err)
	}
	err = v.step("evict:times", func() error { return setMarkerTimes(dir, e.name, timesOf(&st)) })
	if errors.Is(err, unix.ENOENT) {
		return refuse(ReasonChanged) // a mutation has removed the marker
	}
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if reason := f.evictionBlocker(link{e.p.dir, e.name}, e.fd, st.Mtim); reason != "" {
		return refuse(reason)
	}
	if reason := e.p.evictionBlocker(e.s.Start, e.bounds); reason != "" {
		return refuse(reason)
	}
	err = v.step("evict:rename", func() error {
		return v.swap(e.p.dir, func() error {
			return sys.Rename(dir, e.name, dir, backing.RemoteName(e.name), unix.RENAME_NOREPLACE)
		})
	})
	if err != nil {
		return err
	}
	f.setState(Leaving, byOperation)
	if err := v.step("evict:dirsync", func() error { return durable.SyncDir(dir) }); err != nil {
		return err
	}
	f.ensureTransfer().evicting = true
	v.fileChangedLocked(f)
	return nil
}

// evictionBlocker returns why the file itself cannot be evicted, or "". The caller holds f.mu.
func (f *File) evictionBlocker(home link, fd int, mtime unix.Timespec) layout.Reason {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return ReasonGone
	}
	switch {
	case f.state == Local:
		return ReasonChanged
	case f.state != Uploaded:
		return ReasonRemote
	case f.transferInfo().markerLink != home || st.Nlink == 0:
		return ReasonGone
	case st.Nlink > 1:
		return ReasonLinked
	case st.Size != f.rec.Size || st.Mtim != mtime:
		return ReasonChanged
	}
	return ""
}

// evictionBlocker is the part of Evictable that does not need the locks of other files.
func (p *Partition) evictionBlocker(start uint64, bounds layout.Bounds) layout.Reason {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	i, ok := p.find(start)
	switch reason := p.reasonLocal(); {
	case reason != "":
		return reason
	case !ok:
		return ReasonGone
	case i+1 >= len(p.segments):
		return ReasonActive
	}
	return p.blockedBy(bounds, p.segments[i+1].start)
}

// With the write-back cache, the kernel may have dirty pages from a write(2) into an uploaded
// segment just before its eviction. Once the inode is truncated, writing these pages needs the
// store, and they would be lost during an outage. An eviction therefore drains them in the state
// Leaving, in which the file is named N.remote but still has its data:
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
	v := e.v
	f := e.s.File
	if !v.writeback.mayBeDirty(f) {
		return nil
	}
	return v.point("evict:flush", func() error { return v.writeback.drain(ctx, f, e.fd, join(e.p.Path(), e.name)) })
}

// freeLocalData truncates a file that is being evicted, and writes the marker into it. Taking the
// lock waits for the last local READ. If a write has renamed the file back in the meantime,
// freeLocalData fails with a [*Refused].
func (e *eviction) freeLocalData() error {
	v := e.v
	f := e.s.File
	defer v.notifyAttrChange(f.handle)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ensureTransfer().evicting = false
	if f.state != Leaving {
		return refuse(ReasonChanged)
	}
	return v.convertToMarker("evict", f, e.fd)
}

// cancelEviction undoes renameToRemote, unless a write has already done so.
func (v *Volume) cancelEviction(f *File) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ensureTransfer().evicting = false
	if f.state != Leaving {
		return nil
	}
	return v.undoEviction(f)
}
