package fs

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// Lookup looks up a name in a directory. The kernel also caches negative results.
func (f *fileSystem) Lookup(cancel <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	defer f.recordRequest(metrics.OpLookup, time.Now())
	parent, dir, l, code := f.directory(in.NodeId)
	if !code.Ok() {
		return code
	}
	defer l.release()
	_, err := f.lookup(dir, name, out)
	switch errnoOf(err) {
	case 0:
		return fuse.OK
	case unix.ENOENT:
		if f.seedReplica(cancel, in, dir, name) {
			return fuse.Status(unix.ESTALE)
		}
		*out = fuse.EntryOut{}
		out.SetEntryTimeout(cacheTimeout)
		return fuse.OK
	}
	return f.status("lookup", parent, err)
}

// lookup returns the node of a name, increments its lookup count, and describes it in out.
func (f *fileSystem) lookup(dir volume.Dir, name string, out *fuse.EntryOut) (*node, error) {
	e, err := f.volume.Namespace.Lookup(dir, name)
	if err != nil {
		return nil, err
	}
	return f.addEntry(e, out)
}

// addEntry is like lookup, for an entry that the caller already has. It takes ownership of the
// reference to e.File.
func (f *fileSystem) addEntry(e volume.Entry, out *fuse.EntryOut) (*node, error) {
	if e.Stat.Dev != f.rootDev { // another file system, which the backing file handles cannot reach
		if e.File != nil {
			e.File.Release()
		}
		return nil, unix.EXDEV
	}
	n, err := f.inodes.add(e)
	if err != nil {
		return nil, err
	}
	fillEntry(n, &e.Stat, out)
	if f.volume.Tracker.Unopened(n.handle()) { // a seeded partition that no broker has opened may be removed again
		out.SetEntryTimeout(backing.UnopenedTimeout)
	}
	if f.writeback.announcesWrites(n) {
		out.SetAttrTimeout(0)
	}
	f.forceGetAttr(n)
	return n, nil
}

func fillEntry(n *node, st *unix.Stat_t, out *fuse.EntryOut) {
	*out = fuse.EntryOut{NodeId: n.id, Generation: generation}
	fillAttr(st, &out.Attr)
	out.SetEntryTimeout(cacheTimeout)
	out.SetAttrTimeout(cacheTimeout)
}

// Forget decreases the lookup count of an inode.
func (f *fileSystem) Forget(id, count uint64) {
	defer f.recordRequest(metrics.OpForget, time.Now())
	f.inodes.forget(id, count)
}

// Readlink returns the target of a symlink.
func (f *fileSystem) Readlink(_ <-chan struct{}, in *fuse.InHeader) ([]byte, fuse.Status) {
	defer f.recordRequest(metrics.OpReadlink, time.Now())
	n := f.inodes.get(in.NodeId)
	if n == nil {
		return nil, fuse.Status(unix.ESTALE)
	}
	l, err := f.handles.descriptor(n, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return nil, f.status("readlink", n, err)
	}
	defer l.release()
	target := make([]byte, unix.PathMax)
	size, err := unix.Readlinkat(l.fd, "", target)
	if err != nil {
		return nil, f.status("readlink", n, err)
	}
	return target[:size], fuse.OK
}

// Access allows everything. The kernel does not send it, because it checks permissions itself
// (default_permissions).
func (f *fileSystem) Access(_ <-chan struct{}, _ *fuse.AccessIn) fuse.Status {
	defer f.recordRequest(metrics.OpAccess, time.Now())
	return fuse.OK
}

// StatFs returns the statistics of the backing file system.
func (f *fileSystem) StatFs(_ <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	defer f.recordRequest(metrics.OpStatFs, time.Now())
	var st unix.Statfs_t
	if err := unix.Fstatfs(f.root, &st); err != nil {
		return f.status("statfs", f.inodes.get(in.NodeId), err)
	}
	*out = fuse.StatfsOut{
		Blocks:  st.Blocks,
		Bfree:   st.Bfree,
		Bavail:  st.Bavail,
		Files:   st.Files,
		Ffree:   st.Ffree,
		Bsize:   uint32(st.Bsize),
		Frsize:  uint32(st.Frsize),
		NameLen: uint32(st.Namelen),
	}
	return fuse.OK
}
