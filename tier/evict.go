package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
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
	var room [8]segmentEntry
	p.v.mu.RLock()
	reason, name, floor, version := p.reason, p.name, p.prefix(heldPrefix), p.version
	i, ok := p.find(start)
	below := room[:0]
	var own, next segmentEntry
	if ok {
		own = p.segments[i]
		below = append(below, p.segments[min(floor, i):i]...)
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
	for n < len(below) && below[n].held() {
		n++
	}
	if n > 0 {
		p.extendPrefix(heldPrefix, floor+n, version)
	}
	if n < len(below) {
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

// Evict drops the local copy of an uploaded segment, if every condition holds: it
// fails with a [*Refused] that says which does not. It returns when the disk space
// is free; reads under way are waited for, new ones go to the store. Handles that
// the broker holds stay valid. What stopped half way, an eviction or a rehydration, is
// finished. The store is asked for the object just before, in one request: what it has
// lost is local again, to be uploaded anew, and while it does not answer nothing goes. What the
// kernel holds of the segment is asked for, too: see lastWrites.
func (v *Volume) Evict(ctx context.Context, p *Partition, s Segment) error {
	f := s.File
	bounds, err := v.Bounds()
	if err != nil {
		v.log.Warn("cannot evict", "reason", ReasonBounds, "err", err)
		return refuse(ReasonBounds)
	}
	f.mu.RLock()
	state, halfway := f.state, f.halfway()
	f.mu.RUnlock()
	if state == Remote || (state == Leaving || state == Filling) && !halfway {
		return refuse(ReasonRemote)
	}
	if err := v.asked.recall(); err != nil && !halfway {
		return away(err) // before anything is opened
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
	if halfway {
		return v.finishHalfway(ctx, p, s, fd)
	}
	if err := v.mayGo(p, s, bounds, fd); err != nil {
		return err
	}
	if err := v.proveKept(ctx, p, s, fd); err != nil {
		return err
	}
	if reason := p.Evictable(s.Start, bounds); reason != "" { // time has passed
		return refuse(reason)
	}
	start, err := v.keepStart(p, s, fd)
	if err != nil {
		return err
	}
	if err := v.point("evict:leave", func() error { return v.leave(p, s, bounds, fd) }); err != nil {
		return err
	}
	if err := v.lastWrites(ctx, p, s, fd); err != nil {
		if back := v.comeBack(f); back != nil {
			return back
		}
		return err
	}
	if err := v.emptyLeaving(f, fd); err != nil {
		return err
	}
	v.keepStartLate(p, s, start)
	return nil
}

// mayGo says, before the store is asked, why the segment must stay all the same.
func (v *Volume) mayGo(p *Partition, s Segment, bounds layout.Bounds, fd int) error {
	if reason := p.Evictable(s.Start, bounds); reason != "" {
		return refuse(reason)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", s.Name(), err)
	}
	if st.Nlink > 1 {
		return refuse(ReasonLinked)
	}
	if s.Record.Shared() && v.renew.Load() {
		return refuse(ReasonRenewing)
	}
	if v.mayHold(s.File) && !v.canFlush(s.File) {
		return refuse(ReasonUnsent)
	}
	return nil
}

// leave renames the segment's file, under its lock and after all conditions were
// looked at again. From here on reads go to the store.
func (v *Volume) leave(p *Partition, s Segment, bounds layout.Bounds, fd int) error {
	f := s.File
	dir, err := v.openDir(p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", s.Name(), err)
	}
	err = v.step("evict:times", func() error { return timeRecord(dir, s.Name(), timesOf(&st)) })
	if errors.Is(err, unix.ENOENT) {
		return refuse(ReasonChanged) // a mutation was faster
	}
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if reason := f.stays(link{p.dir, s.Name()}, fd, st.Mtim); reason != "" {
		return refuse(reason)
	}
	if reason := p.sealed(s.Start, bounds); reason != "" {
		return refuse(reason)
	}
	err = v.step("evict:rename", func() error {
		return v.swap(p.dir, func() error {
			return sys.Rename(dir, s.Name(), dir, source.RemoteName(s.Name()), unix.RENAME_NOREPLACE)
		})
	})
	if err != nil {
		return err
	}
	f.state = Leaving
	if err := v.step("evict:dirsync", func() error { return durable.SyncDir(dir) }); err != nil {
		return err
	}
	f.transfer().evicting = true
	v.touchedLocked(f)
	return nil
}

// stays says why the file itself must stay. The caller holds its lock.
func (f *File) stays(home link, fd int, mtime unix.Timespec) layout.Reason {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return ReasonGone
	}
	switch {
	case f.state == Local:
		return ReasonChanged
	case f.state != Uploaded:
		return ReasonRemote
	case f.moving().home != home || st.Nlink == 0:
		return ReasonGone
	case st.Nlink > 1:
		return ReasonLinked
	case st.Size != f.rec.Size || st.Mtim != mtime:
		return ReasonChanged
	}
	return ""
}

// sealed is the part of Evictable that other files' locks are not needed for.
func (p *Partition) sealed(start uint64, bounds layout.Bounds) layout.Reason {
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

// lastWrites has the kernel send what it holds of a file that is leaving, and fails with a
// [*Refused] if it may still hold something; fd is any descriptor of the file. The caller holds
// no lock: what comes takes the file's.
func (v *Volume) lastWrites(ctx context.Context, p *Partition, s Segment, fd int) error {
	if !v.mayHold(s.File) {
		return nil
	}
	return v.point("evict:flush", func() error {
		v.mu.RLock()
		forget := v.onLeave
		v.mu.RUnlock()
		if forget != nil && !forget(s.File.handle) {
			return refuse(ReasonUnsent)
		}
		now := v.ticks.next()
		return v.flush(ctx, s.File, fd, join(p.Path(), s.Name()), func() bool { return s.File.unsent(now) })
	})
}

// mayHold reports whether the kernel may hold writes into a file that is sealed and synced.
func (v *Volume) mayHold(f *File) bool { return v.opt.Writeback && f.Writable() }

// OnLeave names the function that makes the kernel forget the attributes of an inode before it
// returns; false: it cannot be told any more. It is called with no lock held.
func (v *Volume) OnLeave(f func(handle.Handle) bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.onLeave = f
}

// comeBack undoes leave, unless a write has done so.
func (v *Volume) comeBack(f *File) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.transfer().evicting = false
	if f.state != Leaving {
		return nil
	}
	return v.stay(f)
}

// emptyLeaving frees the bytes of a file that is leaving. Taking the lock waits
// for the last local READ. A write in between has renamed the file back: then
// there is nothing to do.
func (v *Volume) emptyLeaving(f *File, fd int) error {
	defer v.changed(f.handle)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.transfer().evicting = false
	if f.state != Leaving {
		return refuse(ReasonChanged)
	}
	return v.empty("evict", f, fd)
}

// empty makes the inode of a file that is leaving, or was being filled, its
// marker, and removes the record beside it. If the disk fails it in between, the
// file is one that is filled by nobody. The caller holds the file's lock
// exclusively.
func (v *Volume) empty(op string, f *File, fd int) error {
	defer v.touchedLocked(f)
	if err := v.namedRemote(f); err != nil {
		return err
	}
	if f.state == Leaving {
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return sys.PathError("stat", f.moving().home.name, err)
		}
		f.transfer().times = timesOf(&st)
	}
	emptied, err := v.markRemote(op+":empty", fd, f.rec, f.moving().times)
	switch {
	case err == nil:
		f.state = Remote
		err = v.unlinkRecord(op+":record", f)
		f.endTransfer()
		return err
	case emptied:
		f.state = Filling // neither bytes nor a record in the inode, the record beside it
	}
	return err
}

// namedRemote makes sure that no name of the file below is the broker's own: a
// file that can be opened as N.log must never become a marker. After a failure the
// catalog may know less than the disk.
func (v *Volume) namedRemote(f *File) error {
	for _, l := range f.links {
		dir, err := v.openDir(l.dir)
		if err != nil {
			return err
		}
		h, err := handle.At(dir, source.RemoteName(l.name))
		_ = unix.Close(dir)
		if err != nil || h != f.handle {
			return fmt.Errorf("%s is not the segment that is to be emptied: %w", source.RemoteName(l.name), cmp.Or(err, error(unix.EIO)))
		}
	}
	return nil
}
