package fs

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/reserve"
	"github.com/tierfs/tierfs/tier"
)

// Where the kernel gathers writes, it answers write(2) by itself and sends the bytes later, in WRITEs of up to 1 MiB. It owns the size and the times
// of regular files, and ignores those in answers. So this package has to do the following:
//
//   - A WRITE of gathered bytes is done in full or fails, because the kernel does not check how much was written. On a full disk it uses the volume's
//     reserve.
//   - While the volume is full ([tier.Volume.Full]), brokers must learn that from their next call. The kernel would accept a write(2). But if it has no
//     valid attributes of the file, it first sends a GETATTR with the file's handle, and write(2) returns the error of that. So the kernel is made to
//     drop the attributes of files that are open for writing. An fsync or a close also fails, once, if bytes of the file are in the room of the reserve.
//   - Small writes go on as long as there is room for them ([tier.Volume.RoomForSmall]): new names, and writes into files that take no records, such as
//     the cluster's metadata. A starting broker is never refused: see [tier.Volume.WithRoom].
//   - Only the kernel knows where a file has data and holes: see Lseek.

// full reports whether brokers must be refused because the volume is full.
func (f *fileSystem) full() bool { return f.writeback && f.volume.Full() }

// noRoom reports whether a request for a new name is refused. A repeated one is not: it may have been carried out before.
func (f *fileSystem) noRoom(in *fuse.InHeader) bool {
	return f.full() && !repeated(in.Unique) && !f.volume.RoomForSmall(in.Pid)
}

// fullStatus returns the answer to a request that is refused because the volume is full.
func (f *fileSystem) fullStatus() fuse.Status { return fuse.Status(f.volume.WhyFull()) }

// mayWrite reports whether thread tid may write to an open file now.
func (f *fileSystem) mayWrite(handle uint64, tid uint32) bool {
	return !f.full() || !f.handles.writes(handle) ||
		!f.handles.get(handle).file.TakesRecords() && f.volume.RoomForSmall(tid)
}

// writeThrough runs a WRITE whose bytes the kernel has not gathered. They may be dirty pages of a mapping.
func (f *fileSystem) writeThrough(req *request, in *fuse.WriteIn, write func() error) error {
	if in.WriteFlags&fuse.WRITE_CACHE != 0 {
		return f.volume.Mapped(write)
	}
	return f.volume.WithRoom(req, write)
}

// withRoom calls do, which needs a little room on the disk, for the caller of a request.
func (f *fileSystem) withRoom(cancel <-chan struct{}, in *fuse.InHeader, do func() error) error {
	req := f.requestOf(cancel, in)
	defer req.stop()
	return f.volume.WithRoom(req, do)
}

// fullChanged is called when the volume becomes full, and when it no longer is. When it becomes full, the kernel must drop the attributes of all
// files that are open for writing.
func (f *fileSystem) fullChanged(full bool) {
	for _, o := range f.handles.all() {
		switch {
		case o.file == nil || !o.writes():
		case !full:
			o.node.onReserve.Store(false) // all its bytes have room outside of the reserve again
		case f.notify != nil:
			f.notify.changed(o.node.handle)
		}
	}
}

// stillFull makes the kernel drop the attributes that an answer has just sent, if the volume is full.
func (f *fileSystem) stillFull(n *node) {
	if n.isRegular() && f.full() && f.notify != nil {
		f.notify.changed(n.handle)
	}
}

// late runs a WRITE of gathered bytes. If the disk is full, it uses the reserve and calls write again, from the start.
func (f *fileSystem) late(n *node, write func() error) error {
	return f.volume.Late(f.base, func() error {
		err := write()
		if reserve.NoSpace(err) {
			n.onReserve.Store(true)
		}
		return err
	})
}

// mtime is the kernel's mtime of a file whose writes it gathers. The kernel may send the mtime before the last WRITEs, which change the mtime below.
// After a restart the broker would see another time than before. So each WRITE sets the mtime again.
type mtime struct {
	mu    sync.Mutex // held during the system call, so that the last mtime that was sent is the one that stays
	known bool
	last  unix.Timespec
}

func (m *mtime) set(fd int, in *fuse.SetAttrIn) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := timeOf(in.Valid, fuse.FATTR_MTIME, fuse.FATTR_MTIME_NOW, in.Mtime, in.Mtimensec); t.Nsec != timeOmit {
		m.known, m.last = t.Nsec != timeNow, t
	}
	return setTimes(fd, in)
}

// told notes the mtime that the kernel has of a new file, or of one that is open during a takeover. The kernel sends none for bytes that are written
// within the same clock tick.
func (m *mtime) told(a *fuse.Attr) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.known {
		m.known, m.last = true, unix.Timespec{Sec: int64(a.Mtime), Nsec: int64(a.Mtimensec)}
	}
}

// restore sets the mtime again after a WRITE. If that fails, only the time is wrong.
func (m *mtime) restore(fd int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.known {
		_ = utimens(fd, []unix.Timespec{{Nsec: timeOmit}, m.last})
	}
}

// reserveError returns ENOSPC, or another error of a full disk, to the first fsync or close after a write that used the reserve, while the disk is
// full. Files that take no records are left out: small writes may go on.
func (f *fileSystem) reserveError(o *openFile) error {
	if o.writes() && f.full() && o.file.TakesRecords() && o.node.onReserve.Swap(false) {
		return f.volume.WhyFull()
	}
	return nil
}

// lateWrite reports whether a WRITE brings bytes that the kernel has gathered.
func (f *fileSystem) lateWrite(in *fuse.WriteIn) bool {
	return f.writeback && in.WriteFlags&fuse.WRITE_CACHE != 0
}

// write does one WRITE. With an error it returns how many bytes it has written before.
func (f *fileSystem) write(req *request, o *openFile, in *fuse.WriteIn, data [][]byte) (written uint32, err error) {
	done, err := o.file.Mutate(req, tier.Mutation{Kind: tier.Write})
	if err != nil {
		return 0, err
	}
	defer done()
	if req.direct && !repeated(in.Unique) {
		f.direct.writes.Add(1)
		defer f.direct.writes.Add(-1)
	}
	off := int64(in.Offset)
	o.node.writing.Lock()
	defer o.node.writing.Unlock()
	for _, p := range data {
		n, err := writeFull(o.fd, p, off)
		written, off = written+uint32(n), off+int64(n)
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
