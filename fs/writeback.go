package fs

import (
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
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

// full reports whether the broker's writes must be refused because the volume is full.
func (f *fileSystem) full() bool { return f.writeback && f.volume.Disk.Reserve.Full() }

// refusesCreate reports whether a request for a new name must be refused because the volume is
// full. A replayed request is never refused, because it may already have been executed.
func (f *fileSystem) refusesCreate(in *fuse.InHeader) bool {
	return f.full() && !fusedev.IsReplayed(in.Unique) && !f.volume.Startups.AllowsSmallWrite(in.Pid)
}

// fullStatus returns the status for a request that is refused because the volume is full.
func (f *fileSystem) fullStatus() fuse.Status { return fuse.Status(f.volume.Disk.Reserve.WhyFull()) }

// mayWrite reports whether thread tid may write to an open file now.
func (f *fileSystem) mayWrite(handle uint64, tid uint32) bool {
	if !f.full() || !f.handles.writes(handle) {
		return true
	}
	return !f.handles.get(handle).node.file.TakesRecords() && f.volume.Startups.AllowsSmallWrite(tid)
}

// writeThrough runs a WRITE that does not come from the write-back cache. It may still contain the
// dirty pages of a mapping.
func (f *fileSystem) writeThrough(req *request, in *fuse.WriteIn, write func() error) error {
	if in.WriteFlags&fuse.WRITE_CACHE != 0 {
		return f.volume.Disk.Reserve.Mapped(write)
	}
	return f.volume.Startups.WithFreeSpace(req, write)
}

// withSpace calls do, which needs a small amount of disk space, on behalf of a request's caller.
func (f *fileSystem) withSpace(cancel <-chan struct{}, in *fuse.InHeader, do func() error) error {
	req := f.requestOf(cancel, in)
	defer req.stop()
	return f.volume.Startups.WithFreeSpace(req, do)
}

// fullChanged is called when the volume becomes full, and when it stops being full. In the first
// case, it invalidates the attributes of all files that are open for writing.
func (f *fileSystem) fullChanged(full bool) {
	for _, o := range f.handles.all() {
		switch {
		case o.node.file == nil || !o.writes():
		case !full:
			o.node.swapOnReserve(false) // the file's data fits outside the reserve again
		case f.notify != nil:
			f.notify.changed(o.node.handle())
		}
	}
}

// invalidateIfFull invalidates the attributes that a reply is sending, if the volume is full.
func (f *fileSystem) invalidateIfFull(n *node) {
	if n.isRegular() && f.full() && f.notify != nil {
		f.notify.changed(n.handle())
	}
}

// runWriteback runs a WRITE from the write-back cache. If the disk is full, it takes space from the
// reserve and calls write again from the start.
func (f *fileSystem) runWriteback(n *node, write func() error) error {
	return f.volume.Disk.Reserve.Writeback(f.base, func() error {
		err := write()
		if linux.NoSpace(err) {
			n.swapOnReserve(true)
		}
		return err
	})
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

func (n *node) swapOnReserve(now bool) (before bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	before, n.onReserve = n.onReserve, now
	return before
}

// reserveError returns ENOSPC, or another disk-full error, for the first fsync or close after a
// write that used the reserve, as long as the volume is full. Files that contain no topic records
// are exempt, because small writes are still allowed.
func (f *fileSystem) reserveError(o *openFile) error {
	if o.writes() && f.full() && o.node.file.TakesRecords() && o.node.swapOnReserve(false) {
		return f.volume.Disk.Reserve.WhyFull()
	}
	return nil
}

// isWriteback reports whether a WRITE comes from the write-back cache.
func (f *fileSystem) isWriteback(in *fuse.WriteIn) bool {
	return f.writeback && in.WriteFlags&fuse.WRITE_CACHE != 0
}

// write executes one WRITE. On error, it also returns the number of bytes written.
func (f *fileSystem) write(req *request, o *openFile, in *fuse.WriteIn, data [][]byte) (written uint32, err error) {
	done, err := o.node.file.Mutate(req, volume.Mutation{Kind: volume.Write})
	if err != nil {
		return 0, err
	}
	defer done()
	if req.direct && !fusedev.IsReplayed(in.Unique) {
		f.direct.writes.Add(1)
		defer f.direct.writes.Add(-1)
	}
	off := int64(in.Offset)
	o.node.writing.Lock()
	defer o.node.writing.Unlock()
	for _, p := range data {
		began := time.Now()
		n, err := writeFull(o.fd, p, off)
		f.volume.Pacer.BrokerWrote(n, time.Since(began))
		f.backingPages.Wrote(o.node.handle(), off, n)
		written += uint32(n)
		off += int64(n)
		if err != nil {
			return written, err
		}
	}
	f.volume.Transfers.Wrote(o.node.file, int64(in.Offset), data)
	return written, nil
}
