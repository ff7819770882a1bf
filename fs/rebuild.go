package fs

import (
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/volume"
)

// rebuild restores the previous daemon's inode and handle tables from the session table and the
// supervisor's descriptors. It runs before any request is handled. All threads of the previous
// daemon must have exited before the volume was opened.
//
// The broker is waiting, so rebuild does not access the files: see finishRebuild. An inode that no
// longer exists in the backing directory also gets a node, and returns ESTALE as it did before.
// Requests for its handles fail with EIO.
func (f *fileSystem) rebuild() {
	inodes, handles := session.UsedSlots(f.sessionTable)
	f.inodes.byID.Grow(inodes)
	f.inodes.byHandle.Grow(inodes)
	f.handles.byID.Grow(handles)
	f.volume.Table.Grow(inodes)

	var forgotten []*node
	kept := f.inodes.storedNames()
	for slot, in := range f.sessionTable.Inodes() {
		n := f.rebuildNode(slot, in, kept)
		if in.Lookups == 0 {
			forgotten = append(forgotten, n)
		}
	}
	f.inodes.dropOrphanedPins()

	for slot, h := range f.sessionTable.Handles() {
		n := f.inodes.byID.Get(h.Node)
		n.opens++
		o := &openFile{id: h.Number, node: n, flags: h.Flags, slot: slot, unique: h.Unique, fd: -1}
		f.handles.add(o, (*volume.File).Reopened)
	}

	// If such a node has no handle, the previous daemon died while it dropped the node.
	for _, n := range forgotten {
		f.inodes.forget(n.id, 0)
	}
}

// finishRebuild does the part of a takeover that needs the state of all files, while the mount is
// already serving.
func (f *fileSystem) finishRebuild() {
	if f.volume.Scanner.Wait(f.conn.base) != nil {
		return
	}
	for _, o := range f.handles.all() {
		f.handles.adjustDescriptors(o.node)
		if o.writes() && isRemote(o.node.file) {
			f.switcher.check(o.node)
		}
		if f.writeback.mustRehydrate(o.node) { // the previous daemon may have let the kernel cache the attributes
			f.refreshAttributes(o.node)
		}
	}
}

// rebuildNode needs no lock, because the table is not shared yet.
func (f *fileSystem) rebuildNode(slot session.InodeSlot, in session.Inode, kept map[string]bool) *node {
	var file *volume.File
	if in.Format == unix.S_IFREG {
		file = f.volume.Table.Inherit(in.Handle)
	}
	n := newNode(in, slot, file)
	n.inexact = true

	t := f.inodes
	switch {
	case in.Kept && kept[unlinkedName(n.id)]:
		t.pins[n] = &pin{fd: -1, stored: true}
		n.use.unlinked = true
	case in.Kept: // the previous daemon died before it removed the name
		f.sessionTable.SetKept(slot, false)
	}
	if in.SyncError != 0 {
		t.syncErrors[n] = &syncError{errno: in.SyncError, since: time.Now()}
	}

	// An inode that was being dropped may have a second node, and only that one can have lookups.
	t.byID.Put(n)
	if n.lookups > 0 || t.byHandle.Get(in.Handle) == nil {
		t.byHandle.Put(n)
	}
	t.setToProbe(n, true)
	return n
}

// storedNames returns the names of the supervisor's descriptors.
func (t *inodeTable) storedNames() map[string]bool {
	names := map[string]bool{}
	for _, name := range t.keeper.Names() {
		names[name] = true
	}
	return names
}

// dropOrphanedPins drops the supervisor's descriptors of unlinked inodes that belong to no node.
// They are left over if the previous daemon died just after storing them or just before dropping
// them.
func (t *inodeTable) dropOrphanedPins() {
	kept := map[string]bool{}
	for n := range t.pins {
		kept[unlinkedName(n.id)] = true
	}
	for _, name := range t.keeper.Names() {
		if strings.HasPrefix(name, unlinkedPrefix) && !kept[name] {
			_ = t.keeper.Drop(name)
		}
	}
}
