package fs

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// backingFlags translates the broker's open flags into the flags for the backing file. A file that
// is opened for writing is also opened for reading, because the kernel may need to read the rest of
// a partially written page. O_APPEND is dropped because each request has an offset, O_TRUNC and
// O_CREAT because package volume truncates and creates files, and O_DIRECT so that the backing file's
// page cache is always used.
func backingFlags(flags uint32) int {
	backing := unix.O_RDONLY
	if flags&unix.O_ACCMODE != unix.O_RDONLY {
		backing = unix.O_RDWR
	}
	return backing | int(flags)&unix.O_SYNC | unix.O_NOFOLLOW | unix.O_CLOEXEC
}

// Open opens a regular file. The kernel has already checked the permissions, and sends a separate
// SETATTR for O_TRUNC. The file's cached pages stay valid, unless an eviction drops them.
func (f *fileSystem) Open(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	defer f.recordRequest(metrics.OpOpen, time.Now())
	n := f.node(in.NodeId)
	if n == nil {
		return fuse.Status(unix.ESTALE)
	}
	if n.isRegular() && in.Flags&unix.O_ACCMODE != unix.O_RDONLY {
		n.file.OpenedBy(in.Pid, false)
		f.writeback.activity.writer.Store(in.Pid)
		if err := n.file.AdmitStartup(in.Pid); err != nil && !fusedev.IsReplayed(in.Unique) {
			return f.status("open", n, err)
		}
	}
	return f.open(n, &in.InHeader, in.Flags, out)
}

// open opens a regular file for an OPEN or CREATE request.
func (f *fileSystem) open(n *node, in *fuse.InHeader, flags uint32, out *fuse.OpenOut) fuse.Status {
	if !n.isRegular() { // the kernel opens devices, pipes and sockets itself
		return fuse.Status(unix.ENXIO)
	}
	if flags&unix.O_ACCMODE != unix.O_RDONLY {
		defer f.forceGetAttr(n) // the kernel may have cached the attributes before this open
	}
	if f.replays.reuseHandle(in, out) != nil {
		return fuse.OK
	}
	fd, err := f.inodes.reopen(n, backingFlags(flags))
	if err != nil {
		return f.status("open", n, err)
	}
	o, err := f.handles.create(n, fd, flags, in.Unique)
	if err != nil {
		return f.status("open", n, err)
	}
	if o.writes() && isRemote(n.file) {
		f.switcher.check(n)
	}
	*out = fuse.OpenOut{Fh: o.id}
	if volume.KeepsPages(n.file) {
		out.OpenFlags = fuse.FOPEN_KEEP_CACHE
	}
	return fuse.OK
}

// Release closes a handle, after the last request on it.
func (f *fileSystem) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	defer f.recordRequest(metrics.OpRelease, time.Now())
	f.handles.remove(in.Fh)
}

// Flush is sent on every close(2), after the kernel has written back the dirty pages of mappings.
// If Flush returned ENOSYS, the kernel would write them back only after the close. The handle can
// outlive the close, because a mapping references it, and Java keeps the mappings of an index until
// they are garbage-collected.
func (f *fileSystem) Flush(_ <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	defer f.recordRequest(metrics.OpFlush, time.Now())
	o, code := f.fileHandle(in.Fh)
	if !code.Ok() {
		return code
	}

	// The close of a file that has been lost must not succeed.
	l, err := f.handles.readable(o)
	if err != nil {
		return f.status("flush", o.node, err)
	}
	l.release()

	o.node.file.Synced()
	return f.status("flush", o.node, f.writeback.reserveError(o))
}

// fsyncData is the FSYNC flag that requests fdatasync(2).
const fsyncData = 1

// Fsync makes the backing file durable. The kernel has already sent all dirty pages.
func (f *fileSystem) Fsync(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	defer f.recordRequest(metrics.OpFsync, time.Now())
	o, code := f.handle(in.Fh)
	if !code.Ok() {
		return code
	}
	defer o.put()
	if o.node.file == nil {
		return f.status("fsync", o.node, f.replays.sync(o, in))
	}
	sent := o.node.file.Syncing()
	o.node.setUnsynced(false)
	defer f.handles.adjustDescriptors(o.node)
	began := time.Now()
	err := f.replays.sync(o, in)
	f.volume.Pacer.BrokerWaited(time.Since(began))
	sent.Done(err == nil)
	if err == nil {
		err = f.writeback.reserveError(o)
	}
	return f.status("fsync", o.node, err)
}

func syncFD(fd int, flags uint32) error {
	if flags&fsyncData != 0 {
		return unix.Fdatasync(fd)
	}
	return unix.Fsync(fd)
}

// Lseek handles SEEK_DATA and SEEK_HOLE. A remote segment is reported as all data. So is a file
// that is open for writing, because the kernel may have dirty mapped pages where the backing file
// has a hole.
//
// With the write-back cache, only the kernel knows the size of a file. Lseek then returns ENOSYS,
// which no other request does, and from then on the kernel itself reports all files as having no
// holes.
func (f *fileSystem) Lseek(_ <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	defer f.recordRequest(metrics.OpLseek, time.Now())
	o, code := f.fileHandle(in.Fh)
	if !code.Ok() {
		return code
	}
	if f.writeback.enabled {
		return fuse.ENOSYS
	}
	src := o.node.file.ReadLocation()
	defer src.Release()
	size := src.Size()
	if src.Local() {
		l, err := f.handles.readable(o)
		if err != nil {
			return f.status("lseek", o.node, err)
		}
		defer l.release()

		if !o.node.file.Writable() {
			off, err := unix.Seek(l.fd, int64(in.Offset), int(in.Whence))
			out.Offset = uint64(off)
			return f.status("lseek", o.node, err)
		}
		var st unix.Stat_t
		if err := unix.Fstat(l.fd, &st); err != nil {
			return f.status("lseek", o.node, err)
		}
		size = st.Size
	}
	return allData(in, out, size)
}

// allData handles an LSEEK for a file without holes.
func allData(in *fuse.LseekIn, out *fuse.LseekOut, size int64) fuse.Status {
	if in.Whence != unix.SEEK_DATA && in.Whence != unix.SEEK_HOLE {
		return fuse.EINVAL
	}
	if in.Offset >= uint64(size) {
		return fuse.Status(unix.ENXIO)
	}
	out.Offset = in.Offset
	if in.Whence == unix.SEEK_HOLE {
		out.Offset = uint64(size)
	}
	return fuse.OK
}
