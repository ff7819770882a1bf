package fs

import (
	"strconv"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

const (
	timeNow  = 1<<30 - 1 // UTIME_NOW
	timeOmit = 1<<30 - 2 // UTIME_OMIT
)

// SetAttr changes mode, owner, size and times. The kernel has checked the permissions.
func (f *fileSystem) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	defer f.recordRequest(metrics.OpSetAttr, time.Now())
	f.ctimes.received(in.Pid, in.NodeId)
	f.writeback.bursts.pauseFlusher(in.Pid)

	n := f.node(in.NodeId)
	if n == nil {
		return fuse.Status(unix.ESTALE)
	}
	l, err := f.forSetAttr(n, in)
	if err != nil {
		f.refreshAttributes(n)
		return f.changeStatus("setattr", n, err)
	}
	defer l.release()
	err = f.writeback.withSpace(cancel, &in.InHeader, func() error { return f.setAttr(cancel, n, l.fd, in) })
	if err != nil {
		f.refreshAttributes(n)
		return f.changeStatus("setattr", n, err)
	}
	if n.isRegular() && !mtimeShows(in) {
		volume.SaveCtime(n.file)
	}
	st, err := f.attributesOf(n, l.fd)
	if err != nil {
		return f.changeStatus("setattr", n, err)
	}
	fillAttrOut(&st, out)
	// The kernel uses the attributes in this reply even after a notification, so they must expire
	// immediately. A write(2) to a remote file, or an fstat(2) of it, may have to reach tierfs.
	if (n.file != nil && isRemote(n.file)) || f.writeback.announcesWrites(n) {
		out.SetTimeout(0)
	}
	f.forceGetAttr(n)
	return fuse.OK
}

// mtimeShows reports whether a SETATTR leaves the time of the change as the mtime. With the
// write-back cache, the kernel sends equal timestamps after writes.
func mtimeShows(in *fuse.SetAttrIn) bool {
	if in.Valid&fuse.FATTR_MTIME == 0 {
		return in.Valid&fuse.FATTR_SIZE != 0
	}
	sameTimes := in.Valid&fuse.FATTR_CTIME != 0 && in.Ctime == in.Mtime && in.Ctimensec == in.Mtimensec
	return sameTimes || in.Valid&fuse.FATTR_MTIME_NOW != 0
}

// forSetAttr returns a descriptor of an inode that is suitable for a SETATTR. To change the size,
// the descriptor must be open for writing.
func (f *fileSystem) forSetAttr(n *node, in *fuse.SetAttrIn) (borrowed, error) {
	if _, ok := in.GetSize(); !ok {
		return f.handles.descriptor(n, unix.O_PATH|unix.O_NOFOLLOW)
	}
	if !n.isRegular() {
		return borrowed{}, unix.EINVAL
	}
	return f.handles.descriptor(n, unix.O_RDWR)
}

func (f *fileSystem) setAttr(cancel <-chan struct{}, n *node, fd int, in *fuse.SetAttrIn) error {
	if n.isRoot() {
		return f.changeRoot(fd, in)
	}
	if n.file == nil {
		return f.change(n, fd, in)
	}
	m := volume.Mutation{Kind: volume.Attr}
	if size, ok := in.GetSize(); ok {
		m = volume.Mutation{Kind: volume.Truncate, Size: int64(size)}
	}
	req := f.remote.changeRequest(cancel, &in.InHeader)
	defer req.stop()
	done, err := f.remote.mutate(req, n.file, m)
	if err != nil {
		return f.remote.forCaller(req, err)
	}
	defer done()
	return f.change(n, fd, in)
}

// notAttributes are the SETATTR bits that name no attribute to change. A SETATTR that has only
// these bits asks for the set-id bits to be cleared. The kernel sends it before a write by a caller
// without CAP_FSETID, and for a chown that changes neither id.
const notAttributes = fuse.FATTR_FH | fuse.FATTR_LOCKOWNER | fuse.FATTR_CTIME | fuse.FATTR_KILL_SUIDGID

// change makes the system calls for a SETATTR. It sets the timestamps last, because the other calls
// change them.
func (f *fileSystem) change(n *node, fd int, in *fuse.SetAttrIn) error {
	if in.Valid&^notAttributes == 0 && n.isRegular() {
		return dropSetID(fd)
	}
	uid, setUID := in.GetUID()
	gid, setGID := in.GetGID()
	if setUID || setGID {
		// An unchanged id is -1, both in the request and in the system call.
		err := unix.Fchownat(fd, "", int(int32(uid)), int(int32(gid)), unix.AT_EMPTY_PATH)
		if err != nil {
			return err
		}
	}
	if mode, ok := in.GetMode(); ok {
		if err := chmod(fd, mode); err != nil {
			return err
		}
	}
	if size, ok := in.GetSize(); ok {
		if err := linux.Retry(func() error { return unix.Ftruncate(fd, int64(size)) }); err != nil {
			return err
		}
		if in.Valid&fuse.FATTR_KILL_SUIDGID != 0 {
			if err := dropSetID(fd); err != nil {
				return err
			}
		}
	}
	if f.writeback.enabled && n.isRegular() {
		return n.writing.setTimes(fd, in)
	}
	return setTimes(fd, in)
}

// chmod is fchmod(2), but also works on a descriptor with O_PATH.
func chmod(fd int, mode uint32) error {
	return unix.Chmod(procPath(fd), mode)
}

// procPath returns a path to a descriptor's inode, for system calls that reject O_PATH descriptors.
// The path does not lead through the backing directory, so neither a rename nor a mount affects it.
func procPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

func setTimes(fd int, in *fuse.SetAttrIn) error {
	times := [2]unix.Timespec{
		timeOf(in.Valid, fuse.FATTR_ATIME, fuse.FATTR_ATIME_NOW, in.Atime, in.Atimensec),
		timeOf(in.Valid, fuse.FATTR_MTIME, fuse.FATTR_MTIME_NOW, in.Mtime, in.Mtimensec),
	}
	if times[0].Nsec == timeOmit && times[1].Nsec == timeOmit {
		return nil
	}
	return utimens(fd, times)
}

// utimens is futimens(3), but also works on a descriptor with O_PATH. Linux before 5.8 refuses
// utimensat(2) with AT_EMPTY_PATH.
func utimens(fd int, times [2]unix.Timespec) error {
	// Each WRITE and its SETATTR get here, and the lookup in /proc costs three times as much as the change.
	_, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, uintptr(fd), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0)
	switch errno {
	case 0:
		return nil
	case unix.EBADF: // O_PATH
		return unix.UtimesNanoAt(unix.AT_FDCWD, procPath(fd), times[:], 0)
	}
	return errno
}

func timeOf(valid, set, now uint32, sec uint64, nsec uint32) unix.Timespec {
	switch {
	case valid&set == 0:
		return unix.Timespec{Nsec: timeOmit}
	case valid&now != 0:
		return unix.Timespec{Nsec: timeNow}
	}
	return unix.Timespec{Sec: int64(sec), Nsec: int64(nsec)}
}

// changeRoot applies a SETATTR to the root. It saves the mode and owner through setRoot, because
// the backing directory must stay accessible only to root. Timestamps are set on the backing
// directory.
func (f *fileSystem) changeRoot(fd int, in *fuse.SetAttrIn) error {
	f.rootMu.Lock()
	defer f.rootMu.Unlock()
	a := f.rootAttr
	if mode, ok := in.GetMode(); ok {
		a.Mode = mode
	}
	if uid, ok := in.GetUID(); ok {
		a.UID = uid
	}
	if gid, ok := in.GetGID(); ok {
		a.GID = gid
	}
	if a != f.rootAttr {
		if err := f.setRoot(a); err != nil {
			return err
		}
		f.rootAttr = a
	}
	return setTimes(fd, in)
}
