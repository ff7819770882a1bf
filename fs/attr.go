package fs

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/metrics"
)

// cacheTimeout is how long the kernel may cache a name, a negative lookup or an attribute. Only
// tierfs changes the tree, so the timeout merely limits how long the effect of a bug lasts.
const cacheTimeout = time.Hour

// generation is the same for every inode number, because numbers are never reused.
const generation = 1

// attributesOf reads the attributes of n as the broker sees them.
func (f *fileSystem) attributesOf(n *node, fd int) (unix.Stat_t, error) {
	var st unix.Stat_t
	if n.file != nil {
		err := n.file.Stat(fd, &st)
		return st, err
	}
	err := unix.Fstat(fd, &st)
	if n.isRoot() {
		f.applyRootAttr(&st)
	}
	return st, err
}

// applyRootAttr replaces the mode and owner in st with the root's mode and owner as the broker sees
// them.
func (f *fileSystem) applyRootAttr(st *unix.Stat_t) {
	f.rootMu.Lock()
	defer f.rootMu.Unlock()
	st.Mode = st.Mode&unix.S_IFMT | f.rootAttr.Mode&0o7777
	st.Uid, st.Gid = f.rootAttr.UID, f.rootAttr.GID
}

// GetAttr returns the attributes of an inode. The kernel also sends it before a write(2): see
// beforeWrite.
func (f *fileSystem) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	defer f.recordRequest(metrics.OpGetAttr, time.Now())
	n := f.node(in.NodeId)
	if n == nil {
		return fuse.Status(unix.ESTALE)
	}
	if f.refusesStat(in, n) {
		return fuse.EIO
	}
	f.volume.Cold.Stated(in.Pid, n.id)
	if err := f.beforeWrite(cancel, in, n); err != nil {
		return f.changeStatus("write", n, err)
	}
	l, err := f.handles.descriptor(n, unix.O_PATH)
	if err != nil {
		return f.status("getattr", n, err)
	}
	defer l.release()
	st, err := f.attributesOf(n, l.fd)
	if err != nil {
		return f.status("getattr", n, err)
	}
	fillAttrOut(&st, out)
	f.writeback.announceWrite(in, n, st.Ino)
	if !f.writeback.throttled(n) && f.lease(n, in.Pid) {
		out.SetTimeout(leaseDuration)
		return fuse.OK
	}
	if f.writeback.announcesWrites(n) {
		out.SetTimeout(0)
	}
	f.forceGetAttr(n)
	return fuse.OK
}

func fillAttrOut(st *unix.Stat_t, out *fuse.AttrOut) {
	fillAttr(st, &out.Attr)
	out.SetTimeout(cacheTimeout)
}

func fillAttr(st *unix.Stat_t, a *fuse.Attr) {
	*a = fuse.Attr{
		Ino:       st.Ino,
		Size:      uint64(st.Size),
		Blocks:    blocksOf(st),
		Atime:     uint64(st.Atim.Sec),
		Mtime:     uint64(st.Mtim.Sec),
		Ctime:     uint64(st.Ctim.Sec),
		Atimensec: uint32(st.Atim.Nsec),
		Mtimensec: uint32(st.Mtim.Nsec),
		Ctimensec: uint32(st.Ctim.Nsec),
		Mode:      st.Mode,
		Nlink:     uint32(st.Nlink),
		Owner:     fuse.Owner{Uid: st.Uid, Gid: st.Gid},
		Rdev:      uint32(st.Rdev),
		Blksize:   uint32(st.Blksize),
	}
}

// blocksOf returns the block count to report, which is never 0 for a regular file. tar --sparse
// takes a file without blocks for one hole, and does not read it. But the file's data may be in the
// kernel's dirty pages, or arrive there while the kernel caches these attributes.
func blocksOf(st *unix.Stat_t) uint64 {
	if st.Mode&unix.S_IFMT == unix.S_IFREG {
		return uint64(max(st.Blocks, 1))
	}
	return uint64(st.Blocks)
}

// Statx handles a statx(2) call that requests the birth time.
func (f *fileSystem) Statx(_ <-chan struct{}, in *fuse.StatxIn, out *fuse.StatxOut) fuse.Status {
	defer f.recordRequest(metrics.OpStatx, time.Now())
	n := f.node(in.NodeId)
	if n == nil {
		return fuse.Status(unix.ESTALE)
	}
	f.volume.Cold.Stated(in.Pid, n.id)
	l, err := f.handles.descriptor(n, unix.O_PATH)
	if err != nil {
		return f.status("statx", n, err)
	}
	defer l.release()
	var backing unix.Statx_t
	if err := unix.Statx(l.fd, "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &backing); err != nil {
		return f.status("statx", n, err)
	}
	st, err := f.attributesOf(n, l.fd)
	if err != nil {
		return f.status("statx", n, err)
	}
	fillStatx(&st, &backing, &out.Statx)
	out.SetTimeout(cacheTimeout)
	if f.writeback.announcesWrites(n) {
		out.SetTimeout(0)
	}
	f.forceGetAttr(n)
	return fuse.OK
}

func fillStatx(st *unix.Stat_t, backing *unix.Statx_t, out *fuse.Statx) {
	*out = fuse.Statx{
		Mask:           unix.STATX_BASIC_STATS | backing.Mask&unix.STATX_BTIME,
		Blksize:        uint32(st.Blksize),
		Attributes:     backing.Attributes,
		AttributesMask: backing.Attributes_mask,
		Nlink:          uint32(st.Nlink),
		Uid:            st.Uid,
		Gid:            st.Gid,
		Mode:           uint16(st.Mode),
		Ino:            st.Ino,
		Size:           uint64(st.Size),
		Blocks:         blocksOf(st),
		Atime:          fuse.SxTime{Sec: uint64(st.Atim.Sec), Nsec: uint32(st.Atim.Nsec)},
		Mtime:          fuse.SxTime{Sec: uint64(st.Mtim.Sec), Nsec: uint32(st.Mtim.Nsec)},
		Ctime:          fuse.SxTime{Sec: uint64(st.Ctim.Sec), Nsec: uint32(st.Ctim.Nsec)},
		Btime:          fuse.SxTime{Sec: uint64(backing.Btime.Sec), Nsec: backing.Btime.Nsec},
		RdevMajor:      unix.Major(st.Rdev),
		RdevMinor:      unix.Minor(st.Rdev),
	}
}
