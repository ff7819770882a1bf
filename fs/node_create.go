package fs

import (
	"errors"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// Create creates and opens a regular file.
func (f *fileSystem) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	defer f.recordRequest(metrics.OpCreate, time.Now())
	if code, ok := f.replayedCreate(&in.InHeader, out); ok {
		return code
	}
	return f.createIn(&in.InHeader, func(parent *node, dir volume.Dir) fuse.Status {
		var n *node
		var fd int
		err := f.writeback.withSpace(cancel, &in.InHeader, func() (err error) {
			n, fd, err = f.create(dir, name, in.Flags, in.Mode, in.Owner, &out.EntryOut)
			return err
		})
		mayOpen := errors.Is(err, unix.EEXIST) && in.Flags&unix.O_EXCL == 0
		if mayOpen || alreadyExists(&in.InHeader, err) {
			return f.openExisting(dir, name, in, out)
		}
		if err != nil {
			return f.status("create", parent, err)
		}
		n.writing.setInitialMtime(&out.Attr)
		return f.finishCreate(n, fd, in, out)
	})
}

// createIn calls do with the directory in which a request creates an inode, unless the request is
// refused because the volume is full.
func (f *fileSystem) createIn(in *fuse.InHeader, do func(parent *node, dir volume.Dir) fuse.Status) fuse.Status {
	if f.writeback.refusesCreate(in) {
		return f.writeback.fullStatus()
	}
	parent, dir, l, code := f.directory(in.NodeId)
	if !code.Ok() {
		return code
	}
	defer l.release()
	return do(parent, dir)
}

// finishCreate creates a handle that takes ownership of fd, and fills in the reply. If it fails, it
// undoes the lookup of n.
func (f *fileSystem) finishCreate(n *node, fd int, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	o, err := f.handles.create(n, fd, in.Flags, in.Unique)
	if err != nil {
		f.inodes.forget(n.id, 1)
		return f.status("create", n, err)
	}
	if o.node.file != nil && o.writes() {
		o.node.file.OpenedBy(in.Pid, true)
		f.writeback.activity.writer.Store(in.Pid)
	}
	out.OpenOut = fuse.OpenOut{Fh: o.id, OpenFlags: fuse.FOPEN_KEEP_CACHE}
	return fuse.OK
}

// openExisting handles a CREATE for a name that exists. The kernel looks a name up before it sends
// a CREATE, so either the request is a replay, or the name has appeared since the lookup. With
// O_EXCL, only a replayed request succeeds.
func (f *fileSystem) openExisting(dir volume.Dir, name string, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	n, err := f.lookup(dir, name, &out.EntryOut)
	if err != nil {
		return f.status("create", nil, err)
	}
	code := fuse.OK
	switch {
	case n.isRegular() && fusedev.IsReplayed(in.Unique):
		code = f.status("create", n, f.finishNew(dir, n, in.Mode, in.Owner, &out.EntryOut))
	case in.Flags&unix.O_EXCL != 0:
		code = fuse.Status(unix.EEXIST)
	}
	if code.Ok() {
		code = f.open(n, &in.InHeader, in.Flags, &out.OpenOut)
	}
	if !code.Ok() {
		f.inodes.forget(n.id, 1)
	}
	return code
}

// create creates a regular file that belongs to owner. The caller owns the returned descriptor.
func (f *fileSystem) create(dir volume.Dir, name string, flags, mode uint32, owner fuse.Owner, out *fuse.EntryOut) (*node, int, error) {
	fd, e, err := f.volume.Namespace.Create(dir, name, backingFlags(flags), mode&0o7777)
	if err != nil {
		return nil, -1, err
	}
	e.Stat, err = f.setOwnerAndMode(dir, fd, mode, owner)
	if err != nil {
		_ = unix.Close(fd)
		e.File.Release()
		return nil, -1, errors.Join(err, f.volume.Namespace.Unlink(dir, name))
	}
	n, err := f.addEntry(e, out)
	if err != nil {
		_ = unix.Close(fd)
		return nil, -1, errors.Join(err, f.volume.Namespace.Unlink(dir, name))
	}
	return n, fd, nil
}

// setOwnerAndMode sets the owner and mode of a new inode, and returns its attributes. The daemon
// has created the inode as root, and no other process can see it yet. The creator's umask has
// already been applied to mode. In a directory with the set-group-id bit, the inode gets the
// directory's group.
func (f *fileSystem) setOwnerAndMode(dir volume.Dir, fd int, mode uint32, owner fuse.Owner) (unix.Stat_t, error) {
	group, setgid, err := f.groupOf(dir)
	if err != nil {
		return unix.Stat_t{}, err
	}
	if setgid {
		owner.Gid = group
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return st, err
	}
	if setgid && st.Mode&unix.S_IFMT == unix.S_IFDIR {
		mode |= unix.S_ISGID
	}
	if st.Uid == owner.Uid && st.Gid == owner.Gid && st.Mode&0o7777 == mode&0o7777 {
		return st, nil
	}
	// Change the owner before the mode, because a change of owner clears the set-id bits.
	if err := unix.Fchownat(fd, "", int(owner.Uid), int(owner.Gid), unix.AT_EMPTY_PATH); err != nil {
		return st, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFLNK {
		if err := chmod(fd, mode&0o7777); err != nil {
			return st, err
		}
	}
	err = unix.Fstat(fd, &st)
	return st, err
}

// groupOf returns the group of a directory. setgid is set if new inodes in the directory inherit
// that group.
func (f *fileSystem) groupOf(dir volume.Dir) (group uint32, setgid bool, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(dir.FD, &st); err != nil {
		return 0, false, err
	}
	if n := f.inodes.find(dir.Handle); n != nil && n.isRoot() {
		f.applyRootAttr(&st)
	}
	return st.Gid, st.Mode&unix.S_ISGID != 0, nil
}

// Mkdir creates a directory.
func (f *fileSystem) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	defer f.recordRequest(metrics.OpMkdir, time.Now())
	code := f.make("mkdir", &in.InHeader, name, in.Mode, out, maker{
		do: func(dir int) error {
			return f.writeback.withSpace(cancel, &in.InHeader, func() error { return unix.Mkdirat(dir, name, in.Mode&0o7777) })
		},
		undo:    func(dir int) { _ = unix.Unlinkat(dir, name, unix.AT_REMOVEDIR) },
		matches: func(_ int, st *unix.Stat_t) bool { return st.Mode&unix.S_IFMT == unix.S_IFDIR },
	})
	if code.Ok() {
		f.noteNewDirectory(&in.InHeader, name, out.NodeId)
	}
	return code
}

// Symlink creates a symlink.
func (f *fileSystem) Symlink(_ <-chan struct{}, in *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	defer f.recordRequest(metrics.OpSymlink, time.Now())
	return f.make("symlink", in, name, 0, out, maker{
		do:   func(dir int) error { return unix.Symlinkat(target, dir, name) },
		undo: func(dir int) { _ = unix.Unlinkat(dir, name, 0) },
		matches: func(dir int, _ *unix.Stat_t) bool {
			b := make([]byte, len(target)+1)
			n, err := unix.Readlinkat(dir, name, b)
			return err == nil && string(b[:n]) == target
		},
	})
}

// Mknod creates a file of any type. The kernel has checked that the caller may create devices.
// Devices on the mount cannot be opened (MS_NODEV).
func (f *fileSystem) Mknod(_ <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	defer f.recordRequest(metrics.OpMknod, time.Now())
	if format := in.Mode & unix.S_IFMT; format == unix.S_IFREG || format == 0 {
		return f.mknodRegular(in, name, out)
	}
	return f.make("mknod", &in.InHeader, name, in.Mode, out, maker{
		do:   func(dir int) error { return unix.Mknodat(dir, name, in.Mode, int(in.Rdev)) },
		undo: func(dir int) { _ = unix.Unlinkat(dir, name, 0) },
		matches: func(_ int, st *unix.Stat_t) bool {
			return st.Mode&unix.S_IFMT == in.Mode&unix.S_IFMT && uint32(st.Rdev) == in.Rdev
		},
	})
}

func (f *fileSystem) mknodRegular(in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	return f.createIn(&in.InHeader, func(parent *node, dir volume.Dir) fuse.Status {
		_, fd, err := f.create(dir, name, unix.O_RDONLY, in.Mode, in.Owner, out)
		if alreadyExists(&in.InHeader, err) {
			return f.status("mknod", parent, f.replayedMknod(dir, in, name, out))
		}
		if err != nil {
			return f.status("mknod", parent, err)
		}
		_ = unix.Close(fd)
		return fuse.OK
	})
}

// A maker creates one kind of inode under a name.
type maker struct {
	do      func(dir int) error
	undo    func(dir int)
	matches func(dir int, st *unix.Stat_t) bool // reports whether an existing inode is what do would create
}

// make creates an inode other than a regular file.
func (f *fileSystem) make(op string, in *fuse.InHeader, name string, mode uint32, out *fuse.EntryOut, m maker) fuse.Status {
	return f.createIn(in, func(parent *node, dir volume.Dir) fuse.Status {
		if f.volume.Namespace.Reserves(dir, name) {
			return fuse.EPERM
		}
		err := m.do(dir.FD)
		if alreadyExists(in, err) {
			var st unix.Stat_t
			if unix.Fstatat(dir.FD, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && m.matches(dir.FD, &st) {
				err = nil
			}
		}
		if err != nil {
			return f.status(op, parent, err)
		}
		if err := f.addNewEntry(dir, name, mode, in.Owner, out); err != nil {
			m.undo(dir.FD)
			return f.status(op, parent, err)
		}
		return fuse.OK
	})
}

// addNewEntry sets the owner and mode of a new inode, counts a lookup of it, and describes it in
// out.
func (f *fileSystem) addNewEntry(dir volume.Dir, name string, mode uint32, owner fuse.Owner, out *fuse.EntryOut) error {
	fd, err := unix.Openat(dir.FD, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	st, err := f.setOwnerAndMode(dir, fd, mode, owner)
	if err != nil {
		return err
	}
	h, err := linux.HandleAt(fd, "")
	if err != nil {
		return err
	}
	_, err = f.addEntry(volume.Entry{Stat: st, Handle: h}, out)
	return err
}

// Link creates a hard link to an inode, which may be its first name after O_TMPFILE.
func (f *fileSystem) Link(_ <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	defer f.recordRequest(metrics.OpLink, time.Now())
	n := f.node(in.Oldnodeid)
	if n == nil {
		return fuse.Status(unix.ESTALE)
	}
	_, dir, l, code := f.directory(in.NodeId)
	if !code.Ok() {
		return code
	}
	defer l.release()
	e, err := f.link(n, dir, name)
	if alreadyExists(&in.InHeader, err) {
		e, err = f.replays.existingLink(n, dir, name)
	}
	if err == nil {
		_, err = f.addEntry(e, out)
		f.ctimeChanged(in.Pid, n)
		f.refreshAttributes(n) // the reply has the previous ctime of an uploaded segment
	}
	return f.status("link", n, err)
}

func (f *fileSystem) link(n *node, dir volume.Dir, name string) (volume.Entry, error) {
	if n.file != nil {
		return f.volume.Namespace.Link(n.file, dir, name)
	}
	if f.volume.Namespace.Reserves(dir, name) {
		return volume.Entry{}, unix.EPERM
	}
	l, err := f.handles.descriptor(n, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return volume.Entry{}, err
	}
	defer l.release()
	if err := unix.Linkat(l.fd, "", dir.FD, name, unix.AT_EMPTY_PATH); err != nil {
		return volume.Entry{}, err
	}
	return f.volume.Namespace.Lookup(dir, name)
}

// Tmpfile creates and opens an unnamed regular file.
func (f *fileSystem) Tmpfile(_ <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	defer f.recordRequest(metrics.OpCreate, time.Now())
	if code, ok := f.replayedCreate(&in.InHeader, out); ok {
		return code
	}
	return f.createIn(&in.InHeader, func(parent *node, dir volume.Dir) fuse.Status {
		// O_EXCL forbids linking it later
		flags := backingFlags(in.Flags) | unix.O_TMPFILE | int(in.Flags)&unix.O_EXCL
		fd, err := unix.Openat(dir.FD, ".", flags, in.Mode&0o7777)
		if err != nil {
			return f.status("tmpfile", parent, err)
		}
		n, err := f.addTmpfileEntry(dir, fd, in, &out.EntryOut)
		if err != nil {
			_ = unix.Close(fd)
			return f.status("tmpfile", parent, err)
		}
		f.inodes.pinNode(n) // only a descriptor keeps an unnamed inode alive
		return f.finishCreate(n, fd, in, out)
	})
}

// addTmpfileEntry is like addNewEntry, for an unnamed file.
func (f *fileSystem) addTmpfileEntry(dir volume.Dir, fd int, in *fuse.CreateIn, out *fuse.EntryOut) (*node, error) {
	st, err := f.setOwnerAndMode(dir, fd, in.Mode, in.Owner)
	if err != nil {
		return nil, err
	}
	h, err := linux.HandleAt(fd, "")
	if err != nil {
		return nil, err
	}
	return f.addEntry(volume.Entry{Stat: st, Handle: h, File: f.volume.Table.FileOf(h)}, out)
}

// replayedCreate is like replays.reuseHandle, for a CREATE. If a handle exists, the first execution has
// fully created the file.
func (f *fileSystem) replayedCreate(in *fuse.InHeader, out *fuse.CreateOut) (fuse.Status, bool) {
	o := f.replays.reuseHandle(in, &out.OpenOut)
	if o == nil {
		return fuse.OK, false
	}
	o, code := f.handle(o.id)
	if !code.Ok() {
		return code, true
	}
	defer o.put()
	st, err := f.attributesOf(o.node, o.fd)
	if err != nil {
		return f.status("create", o.node, err), true
	}
	f.inodes.lookedUpAgain(o.node)
	fillEntry(o.node, &st, &out.EntryOut)
	return fuse.OK, true
}

// finishNew sets the owner and mode of a regular file that a replayed request finds, because the
// previous daemon may have died before it set them. A file that has data or another link is left
// unchanged.
func (f *fileSystem) finishNew(dir volume.Dir, n *node, mode uint32, owner fuse.Owner, out *fuse.EntryOut) error {
	l, err := f.handles.descriptor(n, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return err
	}
	defer l.release()
	st, err := f.attributesOf(n, l.fd)
	if err != nil || st.Size > 0 || st.Nlink != 1 {
		return err
	}
	if st, err = f.setOwnerAndMode(dir, l.fd, mode, owner); err != nil {
		return err
	}
	fillEntry(n, &st, out)
	return nil
}

// replayedMknod handles a replayed MKNOD of a regular file that already exists.
func (f *fileSystem) replayedMknod(dir volume.Dir, in *fuse.MknodIn, name string, out *fuse.EntryOut) error {
	n, err := f.lookup(dir, name, out)
	if err != nil {
		return err
	}
	err = unix.EEXIST
	if n.isRegular() {
		err = f.finishNew(dir, n, in.Mode, in.Owner, out)
	}
	if err != nil {
		f.inodes.forget(n.id, 1)
	}
	return err
}
