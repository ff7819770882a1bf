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
	"github.com/tierfs/tierfs/internal/volume/disk"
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

// replays finds the results of a request's first execution. For the two requests whose results cannot
// be seen in the tree, an exchange of names and an fsync, it also records them in the session table.
// A replayed request that creates a file may have work left: see replayedCreate and finishNew.
type replays struct {
	inodes       *inodeTable
	handles      *handleTable
	sessionTable *session.Table
	names        *volume.Namespace
	disk         *disk.Disk
}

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

// reuseHandle fills in the reply to a replayed request with the handle that its first execution
// created. It returns that handle, or nil if there is none.
func (r *replays) reuseHandle(in *fuse.InHeader, out *fuse.OpenOut) *openFile {
	o := r.handles.takeReplayed(in.Unique)
	if o == nil {
		return nil
	}
	*out = fuse.OpenOut{Fh: o.id}
	if o.node.isRegular() {
		out.OpenFlags = fuse.FOPEN_KEEP_CACHE
	}
	return o
}

// existingLink returns the existing entry that a replayed LINK finds, provided that the entry
// refers to n.
func (r *replays) existingLink(n *node, dir volume.Dir, name string) (volume.Entry, error) {
	e, err := r.names.Lookup(dir, name)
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
func (r *replays) alreadyRenamed(oldDir volume.Dir, oldName string, newDir volume.Dir, newName string) bool {
	if _, err := handleOf(r.names, oldDir, oldName); errnoOf(err) != unix.ENOENT {
		return false
	}
	_, err := handleOf(r.names, newDir, newName)
	return err == nil
}

// exchange swaps two names. It first records their inodes in the session table, so that a replay
// does not swap them back. The table keeps the last 64 exchanges, which is more than can run
// concurrently.
func (r *replays) exchange(in *fuse.RenameIn, oldDir volume.Dir, oldName string, newDir volume.Dir, newName string) error {
	first, err1 := handleOf(r.names, oldDir, oldName)
	second, err2 := handleOf(r.names, newDir, newName)
	if err1 == nil && err2 == nil {
		now := [2]linux.Handle{first, second}
		e, noted := r.sessionTable.ExchangeOf(fusedev.OriginalUnique(in.Unique))
		if fusedev.IsReplayed(in.Unique) && noted && e.Before == [2]linux.Handle{second, first} {
			return nil
		}
		exchange := session.Exchange{Unique: fusedev.OriginalUnique(in.Unique), Before: now}
		if err := r.sessionTable.NoteExchange(exchange); err != nil {
			return err
		}
	}
	return r.names.Rename(oldDir, oldName, newDir, newName, in.Flags)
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
func (r *replays) sync(o *openFile, in *fuse.FsyncIn) error {
	if errno := r.inodes.replayedSyncError(o.node, in.Unique); errno != 0 {
		return errno
	}
	err := syncFD(o.fd, in.FsyncFlags)
	r.disk.Synced(err)
	if err != nil {
		r.inodes.syncFailed(o.node, err)
	}
	return err
}
