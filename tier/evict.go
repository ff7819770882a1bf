package tier

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/objstore"
)

// Why a segment stays local.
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

// Evictable says why a segment of the partition must stay local now; empty: it
// may go. The catalog's part only: links and changes are looked at by Evict.
// Asking for each segment of a partition takes one pass over it.
func (p *Partition) Evictable(start uint64, bounds layout.Bounds) layout.Reason {
	var buf [8]segmentEntry
	p.v.mu.RLock()
	reason, name, floor, version := p.reason, p.name, p.prefixLen(uploadedPrefix), p.version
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
	return bounds.Evictable(name, next.start)
}

// eviction is one run of [Volume.Evict].
type eviction struct {
	v      *Volume
	p      *Partition
	s      Segment
	name   string        // of the segment, as the broker sees it
	fd     int           // the segment's file, open for reading and writing
	bounds layout.Bounds // the broker's checkpoints when the eviction began
}

// Evict drops the local copy of an uploaded segment, if every condition holds: it
// fails with a [*Refused] that says which does not. It returns when the disk space
// is free; reads under way are waited for, new ones go to the store. Handles that
// the broker holds stay valid. What stopped half way, an eviction or a rehydration, is
// finished. The store is asked just before for the object and its damage marker: what it has
// lost is local again, to be uploaded anew, and while it does not answer nothing goes. What the
// kernel holds of the segment is asked for, too: see drainDirtyPages.
func (v *Volume) Evict(ctx context.Context, p *Partition, s Segment) error {
	f := s.File
	bounds, err := v.Bounds()
	if err != nil {
		v.log.Warn("cannot evict", "reason", ReasonBounds, "err", err)
		return refuse(ReasonBounds)
	}
	f.mu.RLock()
	state, interrupted := f.state, f.isInterrupted()
	f.mu.RUnlock()
	if state == Remote || (state == Leaving || state == Filling) && !interrupted {
		return refuse(ReasonRemote)
	}
	if err := v.storeCheck.backoffErr(); err != nil && !interrupted {
		return refuseUnavailable(err) // before anything is opened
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
	if reason := e.p.Evictable(e.s.Start, e.bounds); reason != "" { // time has passed
		return refuse(reason)
	}
	var pendingStartFile []byte // a start file for which the disk has no room yet
	if broker := e.v.Broker(); broker.HasBootRanges() {
		if pendingStartFile, err = e.writeStartFile(broker); err != nil {
			return err
		}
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

// checkPreconditions says, before the store is asked, why the segment must stay all the same.
func (e *eviction) checkPreconditions() error {
	v, f := e.v, e.s.File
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

// verifyStored makes sure, just before the local copy goes, that the store has the
// segment's object: a clean-up or a lifecycle rule may have taken it since its upload.
// A pair that was found at boot is also compared byte by byte, because nobody knows
// what happened to the file while no tierfs was there. The store is asked first: it may
// be away, and the bytes take long to read.
func (e *eviction) verifyStored(ctx context.Context) error {
	v, f := e.v, e.s.File
	if f.needsCompare() {
		if err := v.writeback.flushSegment(ctx, e.p, e.s, e.fd); err != nil {
			return err
		}
	}
	f.mu.RLock()
	state, rec, before, found := f.state, f.rec, f.changes.Load(), f.transferInfo().needsCompare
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
		return err // whoever makes it remote looks again at the file
	}
	if !same {
		if same, err = matchesMarker(ctx, e.fd, rec); err != nil {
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
		v.log.Error("an object is lost; the local segment is intact and will be uploaded again", "segment", f.transferInfo().markerLink.name, "upload", rec.UploadID)
	default:
		why = ReasonChanged
		v.log.Warn("a segment does not match its marker; it will be uploaded again", "segment", f.transferInfo().markerLink.name)
	}
	if err := v.tombstoneUpload("evict:tombstone", f); err != nil {
		return err
	}
	return refuse(why)
}

// renameToRemote renames the segment's file, under its lock and after all conditions were
// looked at again. From here on reads go to the store.
func (e *eviction) renameToRemote() error {
	v, f := e.v, e.s.File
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
		return refuse(ReasonChanged) // a mutation was faster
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
			return sys.Rename(dir, e.name, dir, source.RemoteName(e.name), unix.RENAME_NOREPLACE)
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

// evictionBlocker says why the file itself must stay. The caller holds its lock.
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

// evictionBlocker is the part of Evictable that other files' locks are not needed for.
func (p *Partition) evictionBlocker(start uint64, bounds layout.Bounds) layout.Reason {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	i, ok := p.find(start)
	switch {
	case p.reason != "":
		return p.reason
	case !ok:
		return ReasonGone
	case i+1 >= len(p.segments):
		return ReasonActive
	}
	return bounds.Evictable(p.name, p.segments[i+1].start)
}

// Where the kernel writes back, it may hold what write(2) put into an uploaded segment just
// before that is evicted. Once the inode is empty, such bytes could be put nowhere without the
// store, and would be lost if that is away. So an eviction asks for them while the segment is
// leaving: its name is the remote one, its bytes are still there.
//
//  1. The kernel forgets the file's attributes. From here on it asks before each write(2), and
//     that question brings a leaving file back, as it does a remote one.
//  2. The kernel sends what it has taken until then, by an fsync through the mount. A WRITE
//     that comes brings the file back, too, and the eviction finds it changed.
//
// Only a file that nobody has open for writing needs none of this: the kernel sent all of it
// at the last close. Brokers hold all of their segments open for writing.
//
// What is left is a thread that was let into write(2) before the first step and does not get
// as far as the file's lock before the second has ended. Its bytes come to a remote segment.

// drainDirtyPages has the kernel send what it holds of a file that is leaving, and fails with a
// [*Refused] if it may still hold something. The caller holds no lock: what comes takes the file's.
func (e *eviction) drainDirtyPages(ctx context.Context) error {
	v, f := e.v, e.s.File
	if !v.writeback.mayBeDirty(f) {
		return nil
	}
	return v.point("evict:flush", func() error { return v.writeback.drain(ctx, f, e.fd, join(e.p.Path(), e.name)) })
}

// freeLocalData frees the bytes of a file that is leaving. Taking the lock waits
// for the last local READ. A write in between has renamed the file back: then
// there is nothing to do.
func (e *eviction) freeLocalData() error {
	v, f := e.v, e.s.File
	defer v.notifyAttrChange(f.handle)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ensureTransfer().evicting = false
	if f.state != Leaving {
		return refuse(ReasonChanged)
	}
	return v.convertToMarker("evict", f, e.fd)
}

// cancelEviction undoes leave, unless a write has done so.
func (v *Volume) cancelEviction(f *File) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ensureTransfer().evicting = false
	if f.state != Leaving {
		return nil
	}
	return v.undoEviction(f)
}
