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

// Unlink removes a name that is not a directory.
func (f *fileSystem) Unlink(_ <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	defer f.recordRequest(metrics.OpUnlink, time.Now())
	parent, dir, l, code := f.directory(in.NodeId)
	if !code.Ok() {
		return code
	}
	defer l.release()
	defer f.segmentRemoved(name)
	pinned := f.pinBeforeUnlink(dir, name)
	if err := f.volume.Namespace.Unlink(dir, name); err != nil && !alreadyRemoved(in, err) {
		f.inodes.unpin(pinned)
		f.refreshNames()
		return f.status("unlink", parent, err)
	}
	return fuse.OK
}

// Rmdir removes a directory that is empty from the broker's point of view.
func (f *fileSystem) Rmdir(_ <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	defer f.recordRequest(metrics.OpRmdir, time.Now())
	parent, dir, l, code := f.directory(in.NodeId)
	if !code.Ok() {
		return code
	}
	defer l.release()
	pinned := f.pinBeforeUnlink(dir, name)
	if err := f.volume.Namespace.Rmdir(dir, name); err != nil && !alreadyRemoved(in, err) {
		f.inodes.unpin(pinned)
		return f.status("rmdir", parent, err)
	}
	return fuse.OK
}

// Rename renames a file or directory, and supports the flags of renameat2(2). It refuses
// RENAME_WHITEOUT, which only overlayfs uses.
func (f *fileSystem) Rename(_ <-chan struct{}, in *fuse.RenameIn, oldName, newName string) fuse.Status {
	defer f.recordRequest(metrics.OpRename, time.Now())
	if in.Flags&^(unix.RENAME_NOREPLACE|unix.RENAME_EXCHANGE) != 0 {
		return fuse.EINVAL
	}
	parent, oldDir, l, code := f.directory(in.NodeId)
	if !code.Ok() {
		return code
	}
	defer l.release()
	newDir := oldDir
	if in.Newdir != in.NodeId {
		_, d, other, code := f.directory(in.Newdir)
		if !code.Ok() {
			return code
		}
		defer other.release()
		newDir = d
	}
	defer f.segmentRemoved(oldName)
	renamed := f.nodeAt(oldDir, oldName)
	if err := f.rename(in, oldDir, oldName, newDir, newName); err != nil {
		// these two errors change nothing
		if !errors.Is(err, unix.ENOTEMPTY) && !errors.Is(err, unix.EEXIST) {
			f.refreshNames()
		}
		return f.status("rename", parent, err)
	}
	if in.Flags&unix.RENAME_EXCHANGE != 0 {
		f.ctimeChanged(in.Pid, f.nodeAt(oldDir, oldName))
	}
	f.ctimeChanged(in.Pid, renamed)
	return fuse.OK
}

// handleOf returns the file handle of a name.
func handleOf(names *volume.Namespace, dir volume.Dir, name string) (linux.Handle, error) {
	e, err := names.Lookup(dir, name)
	if err == nil && e.File != nil {
		e.File.Release()
	}
	return e.Handle, err
}

// nodeAt returns the node of a name, or nil if the kernel does not know the inode.
func (f *fileSystem) nodeAt(dir volume.Dir, name string) *node {
	h, err := handleOf(f.volume.Namespace, dir, name)
	if err != nil {
		return nil
	}
	return f.inodes.find(h)
}

func (f *fileSystem) rename(in *fuse.RenameIn, oldDir volume.Dir, oldName string, newDir volume.Dir, newName string) error {
	if in.Flags&unix.RENAME_EXCHANGE != 0 {
		return f.replays.exchange(in, oldDir, oldName, newDir, newName)
	}
	if fusedev.IsReplayed(in.Unique) && f.replays.alreadyRenamed(oldDir, oldName, newDir, newName) {
		return nil
	}
	pinned := f.pinBeforeUnlink(newDir, newName)
	err := f.volume.Namespace.Rename(oldDir, oldName, newDir, newName, in.Flags)
	if err != nil {
		f.inodes.unpin(pinned)
	}
	return err
}
