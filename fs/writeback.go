package fs

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/reserve"
)

// With the write-back cache, the kernel completes write(2) by itself and sends the dirty pages
// later, in WRITEs of up to 1 MiB. It owns the size and timestamps of regular files, and ignores
// these attributes in replies. That has the following consequences for this package:
//
//   - A write-back must succeed completely or fail, because the kernel does not check how much was
//     written. On a full disk, it uses the volume's reserve.
//   - While the volume is full (reserve.Reserve.Full), the broker's next call must fail. The kernel
//     would accept a write(2). However, if it has no valid attributes for the file, it first sends
//     a GETATTR with the file's handle, and write(2) returns that request's error. tierfs therefore
//     invalidates the attributes of files that are open for writing. An fsync or close also fails,
//     once, if data of the file has used the reserve.
//   - Small writes are allowed while there is space for them
//     ([volume.Startups.AllowsSmallWrite]). These are new names, and writes to files that contain
//     no topic records, such as the cluster's metadata. A starting broker is never refused: see
//     [volume.Startups.WithFreeSpace].
//   - Only the kernel knows where a file has data and holes: see Lseek.

// writebackCache applies these rules. If the cache is not enabled, it refuses and delays nothing.
type writebackCache struct {
	conn     *connection
	handles  *handleTable
	reserve  *reserve.Reserve
	startups *volume.Startups
	guard    Guard // may be nil

	// Set by start.
	enabled bool
	notify  *notifier

	bursts   bursts
	activity writeActivity
}

// start is called before the first request. enabled is set if the kernel uses its write-back cache.
func (w *writebackCache) start(enabled bool, notify *notifier) {
	w.enabled = enabled
	w.notify = notify

	w.reserve.OnFull(w.fullChanged)
	if w.full() {
		w.fullChanged(true)
	}
}

// full reports whether the broker's writes must be refused because the volume is full.
func (w *writebackCache) full() bool { return w.enabled && w.reserve.Full() }

// refusesCreate reports whether a request for a new name must be refused because the volume is
// full. A replayed request is never refused, because it may already have been executed.
func (w *writebackCache) refusesCreate(in *fuse.InHeader) bool {
	return w.full() && !fusedev.IsReplayed(in.Unique) && !w.startups.AllowsSmallWrite(in.Pid)
}

// fullStatus returns the status for a request that is refused because the volume is full.
func (w *writebackCache) fullStatus() fuse.Status { return fuse.Status(w.reserve.WhyFull()) }

// mayWrite reports whether thread tid may write to an open file now.
func (w *writebackCache) mayWrite(handle uint64, tid uint32) bool {
	if !w.full() || !w.handles.writes(handle) {
		return true
	}
	return !w.handles.get(handle).node.file.TakesRecords() && w.startups.AllowsSmallWrite(tid)
}

// writeThrough runs a WRITE that does not come from the write-back cache. It may still contain the
// dirty pages of a mapping.
func (w *writebackCache) writeThrough(req *request, in *fuse.WriteIn, write func() error) error {
	if in.WriteFlags&fuse.WRITE_CACHE != 0 {
		return w.reserve.Mapped(write)
	}
	return w.startups.WithFreeSpace(req, write)
}

// withSpace calls do, which needs a small amount of disk space, on behalf of a request's caller.
func (w *writebackCache) withSpace(cancel <-chan struct{}, in *fuse.InHeader, do func() error) error {
	req := w.conn.requestOf(cancel, in)
	defer req.stop()
	return w.startups.WithFreeSpace(req, do)
}

// fullChanged is called when the volume becomes full, and when it stops being full. In the first
// case, it invalidates the attributes of all files that are open for writing.
func (w *writebackCache) fullChanged(full bool) {
	for _, o := range w.handles.all() {
		switch {
		case o.node.file == nil || !o.writes():
		case !full:
			o.node.swapOnReserve(false) // the file's data fits outside the reserve again
		case w.notify != nil:
			w.notify.changed(o.node.handle())
		}
	}
}

// invalidateIfFull invalidates the attributes that a reply is sending, if the volume is full.
func (w *writebackCache) invalidateIfFull(n *node) {
	if n.isRegular() && w.full() && w.notify != nil {
		w.notify.changed(n.handle())
	}
}

// run runs a WRITE of size bytes from the write-back cache. If the disk is full, it takes space from
// the reserve and calls write again from the start.
func (w *writebackCache) run(o *openFile, size uint32, write func() error) error {
	if w.bursts.wrote(size) {
		linux.YieldCPU()       // after the kernel's copy of the data
		defer linux.YieldCPU() // and after the daemon's
	}

	return w.reserve.Writeback(w.conn.base, func() error {
		err := write()
		o.node.writing.restoreMtime(o.fd)
		if linux.NoSpace(err) {
			o.node.swapOnReserve(true)
		}
		return err
	})
}

func (n *node) swapOnReserve(now bool) (before bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	before, n.onReserve = n.onReserve, now
	return before
}

// reserveError returns ENOSPC, or another disk-full error, for the first fsync or close after a
// write that used the reserve, as long as the volume is full. Files that contain no topic records
// are exempt, because small writes are still allowed.
func (w *writebackCache) reserveError(o *openFile) error {
	if o.writes() && w.full() && o.node.file.TakesRecords() && o.node.swapOnReserve(false) {
		return w.reserve.WhyFull()
	}
	return nil
}

// sent reports whether a WRITE comes from the write-back cache.
func (w *writebackCache) sent(in *fuse.WriteIn) bool {
	return w.enabled && in.WriteFlags&fuse.WRITE_CACHE != 0
}

// A writeLock is held while the data or the mtime of a backing file changes. The backing file admits
// only one writer at a time, and letting the others contend in the kernel costs the daemon a tenth
// more CPU time.
//
// It guards the kernel's mtime of a file that uses the write-back cache. The kernel may send the
// mtime before the last WRITEs, which then change the backing file's mtime, so the broker would see
// a different mtime after a restart. Each WRITE therefore restores the mtime.
type writeLock struct {
	sync.Mutex
	sec   int64
	nsec  uint32
	known bool
}

func (w *writeLock) setTimes(fd int, in *fuse.SetAttrIn) error {
	w.Lock()
	defer w.Unlock()
	if t := timeOf(in.Valid, fuse.FATTR_MTIME, fuse.FATTR_MTIME_NOW, in.Mtime, in.Mtimensec); t.Nsec != timeOmit {
		w.known = t.Nsec != timeNow
		w.sec, w.nsec = t.Sec, uint32(t.Nsec)
	}
	return setTimes(fd, in)
}

// setInitialMtime records the kernel's mtime of a file that is new or reopened. The kernel sends no
// mtime for data that is written within the same clock tick.
func (w *writeLock) setInitialMtime(a *fuse.Attr) {
	w.Lock()
	defer w.Unlock()
	if !w.known {
		w.known = true
		w.sec, w.nsec = int64(a.Mtime), a.Mtimensec
	}
}

// restoreMtime sets the mtime again after a WRITE. It ignores errors, which affect only the timestamp.
func (w *writeLock) restoreMtime(fd int) {
	w.Lock()
	defer w.Unlock()
	if w.known {
		_ = utimens(fd, [2]unix.Timespec{{Nsec: timeOmit}, {Sec: w.sec, Nsec: int64(w.nsec)}})
	}
}
