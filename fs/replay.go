package fs

import (
	"errors"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// This file makes replayed requests idempotent. When a daemon dies, the next daemon replays all
// requests for which the kernel is still waiting: see package fusedev. The dead daemon may have
// executed them partly or completely. Each request gets the reply that it would have had.
//
// That is possible because the caller is still waiting and the kernel still holds the locks of the
// request's directories and inodes, so no other request has changed them. The kernel creates a name
// only if it knows that the name does not exist, it removes or renames only names that exist, and
// no other process changes the tree. If a replayed request finds its work already done, its own
// first execution must therefore have done it. Package volume has finished or undone any partial
// operation when it opened the volume.

// alreadyRemoved reports whether err means that the first execution of a replayed request has removed
// the name.
func alreadyRemoved(in *fuse.InHeader, err error) bool {
	return fusedev.IsReplayed(in.Unique) && errnoOf(err) == unix.ENOENT
}

// alreadyExists reports whether err means that the first execution of a replayed request may have
// created the name.
func alreadyExists(in *fuse.InHeader, err error) bool {
	return fusedev.IsReplayed(in.Unique) && errors.Is(err, unix.EEXIST)
}

// replayedOpen fills in the reply to a replayed request with the handle that its first execution
// created. It returns that handle, or nil if there is none.
func (f *fileSystem) replayedOpen(in *fuse.InHeader, out *fuse.OpenOut) *openFile {
	o := f.handles.takeReplayed(in.Unique)
	if o == nil {
		return nil
	}
	*out = fuse.OpenOut{Fh: o.id}
	if o.node.isRegular() {
		out.OpenFlags = fuse.FOPEN_KEEP_CACHE
	}
	return o
}

// replayedCreate is like replayedOpen, for a CREATE. If a handle exists, the first execution has
// fully created the file.
func (f *fileSystem) replayedCreate(in *fuse.InHeader, out *fuse.CreateOut) (fuse.Status, bool) {
	o := f.replayedOpen(in, &out.OpenOut)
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
	l, err := f.descriptor(n, unix.O_PATH|unix.O_NOFOLLOW)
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

// replayedLink returns the existing entry that a replayed LINK finds, provided that the entry
// refers to n.
func (f *fileSystem) replayedLink(n *node, dir volume.Dir, name string) (volume.Entry, error) {
	e, err := f.volume.Namespace.Lookup(dir, name)
	if err != nil || e.Handle == n.handle() {
		return e, err
	}
	if e.File != nil {
		e.File.Release()
	}
	return volume.Entry{}, unix.EEXIST
}

// alreadyRenamed reports whether the first execution of a replayed RENAME succeeded, which is the
// case if the old name is gone and the new name exists.
func (f *fileSystem) alreadyRenamed(oldDir volume.Dir, oldName string, newDir volume.Dir, newName string) bool {
	if _, err := f.handleOf(oldDir, oldName); errnoOf(err) != unix.ENOENT {
		return false
	}
	_, err := f.handleOf(newDir, newName)
	return err == nil
}

func (f *fileSystem) handleOf(dir volume.Dir, name string) (linux.Handle, error) {
	e, err := f.volume.Namespace.Lookup(dir, name)
	if err == nil && e.File != nil {
		e.File.Release()
	}
	return e.Handle, err
}

// exchange swaps two names. It first records their inodes in the session table, so that a replay
// does not swap them back. The table keeps the last 64 exchanges, which is more than can run
// concurrently.
func (f *fileSystem) exchange(in *fuse.RenameIn, oldDir volume.Dir, oldName string, newDir volume.Dir, newName string) error {
	first, err1 := f.handleOf(oldDir, oldName)
	second, err2 := f.handleOf(newDir, newName)
	if err1 == nil && err2 == nil {
		now := [2]linux.Handle{first, second}
		e, noted := f.sessionTable.ExchangeOf(fusedev.OriginalUnique(in.Unique))
		if fusedev.IsReplayed(in.Unique) && noted && e.Before == [2]linux.Handle{second, first} {
			return nil
		}
		exchange := session.Exchange{Unique: fusedev.OriginalUnique(in.Unique), Before: now}
		if err := f.sessionTable.NoteExchange(exchange); err != nil {
			return err
		}
	}
	return f.volume.Namespace.Rename(oldDir, oldName, newDir, newName, in.Flags)
}

// syncError is the error of an fsync whose caller may not have received the reply. The backing file
// system reports an error only once, so the error is saved in the session table for the next
// daemon.
type syncError struct {
	errno unix.Errno
	since time.Time
}

// syncErrorTTL is how long a syncError is kept. It is longer than a reply can take, or a takeover
// and the replay.
const syncErrorTTL = 10 * time.Second

// replayedSyncError returns the error from the first execution of a replayed fsync, or 0. For an fsync
// that is not a replay, it clears an expired error.
func (t *inodeTable) replayedSyncError(n *node, unique uint64) unix.Errno {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch failed := t.syncErrors[n]; {
	case failed == nil:
	case fusedev.IsReplayed(unique):
		return failed.errno
	case time.Since(failed.since) > syncErrorTTL:
		delete(t.syncErrors, n)
		t.sessionTable.SetSyncError(n.slot, 0)
	}
	return 0
}

// syncFailed records the error of an fsync. It is called before the reply is sent.
func (t *inodeTable) syncFailed(n *node, err error) {
	if n.isRoot() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.syncErrors[n] = &syncError{errno: errnoOf(err), since: time.Now()}
	t.sessionTable.SetSyncError(n.slot, errnoOf(err))
}

// sync executes an FSYNC request on an open file or directory.
func (f *fileSystem) sync(o *openFile, in *fuse.FsyncIn) error {
	if errno := f.inodes.replayedSyncError(o.node, in.Unique); errno != 0 {
		return errno
	}
	err := syncFD(o.fd, in.FsyncFlags)
	f.volume.Disk.Synced(err)
	if err != nil {
		f.inodes.syncFailed(o.node, err)
	}
	return err
}
