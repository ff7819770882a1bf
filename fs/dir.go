package fs

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// OpenDir opens a directory.
func (f *fileSystem) OpenDir(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	defer f.recordRequest(metrics.OpOpenDir, time.Now())
	n := f.inodes.get(in.NodeId)
	if n == nil {
		return fuse.Status(unix.ESTALE)
	}
	if f.replays.reuseHandle(&in.InHeader, out) != nil {
		return fuse.OK
	}
	fd, err := f.inodes.reopen(n, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC)
	if err != nil {
		return f.status("opendir", n, err)
	}
	o, err := f.handles.create(n, fd, in.Flags&^unix.O_ACCMODE, in.Unique)
	if err != nil {
		return f.status("opendir", n, err)
	}
	*out = fuse.OpenOut{Fh: o.id, OpenFlags: f.listingFlags(o)}
	return fuse.OK
}

// ReleaseDir closes a handle that OpenDir returned.
func (f *fileSystem) ReleaseDir(in *fuse.ReleaseIn) {
	defer f.recordRequest(metrics.OpReleaseDir, time.Now())
	f.handles.remove(in.Fh)
}

// FsyncDir makes the names in a directory durable.
func (f *fileSystem) FsyncDir(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	defer f.recordRequest(metrics.OpFsyncDir, time.Now())
	o, code := f.handle(in.Fh)
	if !code.Ok() {
		return code
	}
	defer o.put()
	return f.status("fsyncdir", o.node, f.replays.sync(o, in))
}

// ReadDir returns the entries after an offset.
func (f *fileSystem) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	defer f.recordRequest(metrics.OpReadDir, time.Now())
	o, code := f.handle(in.Fh)
	if !code.Ok() {
		return code
	}
	defer o.put()
	names, err := f.list(o, in.Offset)
	if err != nil {
		return f.status("readdir", o.node, err)
	}
	for i := range names {
		if !out.AddDirEntry(names[i].dirent()) {
			break
		}
	}
	return fuse.OK
}

// ReadDirPlus is ReadDir with a lookup of each name. A name whose lookup fails is listed without
// attributes: a later lookup returns the error.
func (f *fileSystem) ReadDirPlus(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	defer f.recordRequest(metrics.OpReadDirPlus, time.Now())
	o, code := f.handle(in.Fh)
	if !code.Ok() {
		return code
	}
	defer o.put()
	names, err := f.list(o, in.Offset)
	if err != nil {
		return f.status("readdirplus", o.node, err)
	}
	dir := volume.Dir{FD: o.fd, Handle: o.node.handle()}
	for i := range names {
		slot := out.AddDirLookupEntry(names[i].dirent())
		if slot == nil {
			break
		}
		if isDots(names[i].Name) {
			continue // the kernel knows "." and "..", and counts no lookups for them
		}
		if _, err := f.lookup(dir, names[i].Name, slot); err != nil {
			*slot = fuse.EntryOut{}
		}
	}
	return fuse.OK
}
