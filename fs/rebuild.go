package fs

import (
	"errors"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/format/session"
	"github.com/tierfs/tierfs/internal/volume/segments"
)

// rebuild restores the previous daemon's inode and handle tables from the session table and the
// supervisor's descriptors. It runs before any request is handled. All threads of the previous
// daemon must have exited before the volume was opened.
//
// An inode that no longer exists in the backing directory also gets a node, and returns ESTALE as
// it did before. A handle that cannot be reopened is logged, and its next request tries again. If
// that attempt fails too, the request fails with EIO.
func (f *fileSystem) rebuild() {
	needed := map[uint64]bool{}
	for _, o := range f.sessionTable.Handles() {
		needed[o.Node] = true
	}
	began := time.Now()
	kept := f.storedNames()
	for slot, in := range f.sessionTable.Inodes() {
		if in.Lookups == 0 && !needed[in.Number] {
			f.dropSlot(slot, in) // the previous daemon died while it dropped the node
			continue
		}
		f.rebuildNode(slot, in, kept[unlinkedName(in.Number)], began)
	}
	f.dropOrphanedPins()
	for slot, o := range f.sessionTable.Handles() {
		f.rebuildHandle(slot, o)
	}
}

// dropSlot finishes an interrupted inodeTable.release.
func (f *fileSystem) dropSlot(slot session.InodeSlot, in session.Inode) {
	if in.Kept {
		f.inodes.dropStoredPin(in.Number)
	}
	f.sessionTable.DropInode(slot)
}

func (f *fileSystem) rebuildNode(slot session.InodeSlot, in session.Inode, kept bool, now time.Time) {
	n := &node{
		id: in.Number, handle: in.Handle, format: in.Format, slot: slot,
		lookups: in.Lookups, pinFD: -1, inexact: true,
		syncErr: syncError{errno: in.SyncError, since: now},
	}
	switch {
	case in.Kept && kept:
		n.pinStored = true
		n.pinFD = f.inodes.takeStoredPin(n)
	case in.Kept: // the previous daemon died before it removed the name
		f.sessionTable.SetKept(slot, false)
	}
	if n.isRegular() {
		n.file = f.volume.Table.FileOf(n.handle)
	}
	t := f.inodes
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byID[n.id] = n
	if old := t.byHandle[n.handle]; old == nil || old.lookups == 0 {
		t.byHandle[n.handle] = n
	}
	t.toProbe[n.id] = struct{}{}
}

// storedNames returns the names of the supervisor's descriptors.
func (f *fileSystem) storedNames() map[string]bool {
	names := map[string]bool{}
	if f.inodes.keeper != nil {
		for _, name := range f.inodes.keeper.Names() {
			names[name] = true
		}
	}
	return names
}

// takeStoredPin returns a duplicate of the supervisor's descriptor for a node, or -1 if the
// descriptor is currently unavailable.
func (t *inodeTable) takeStoredPin(n *node) int {
	if fd, ok := t.keeper.Take(unlinkedName(n.id)); ok {
		return fd
	}
	return -1
}

// dropOrphanedPins drops the supervisor's descriptors of unlinked inodes that belong to no node.
// They are left over if the previous daemon died just after storing them or just before dropping
// them.
func (f *fileSystem) dropOrphanedPins() {
	if f.inodes.keeper == nil {
		return
	}
	kept := map[string]bool{}
	for id, n := range f.inodes.byID { // no lock is needed, because the table is not shared yet
		if n.pinStored {
			kept[unlinkedName(id)] = true
		}
	}
	for _, name := range f.inodes.keeper.Names() {
		if strings.HasPrefix(name, unlinkedPrefix) && !kept[name] {
			_ = f.inodes.keeper.Drop(name)
		}
	}
}

func (f *fileSystem) rebuildHandle(slot session.HandleSlot, h session.Open) {
	n := f.inodes.get(h.Node)
	o := &openFile{id: h.Number, node: n, flags: h.Flags, slot: slot, unique: h.Unique, refs: 1}
	var err error
	o.fd, err = f.reopenHandle(o)
	if err != nil {
		o.fd = -1
		f.log.Error("cannot reopen an open file after the takeover; the next request for the file retries",
			"handle", o.id, "inode", n.String(), "err", err)
	}
	f.inodes.opened(n)
	f.handles.add(o, (*segments.File).Reopened)
}

// reopenFlags returns the flags with which a handle is reopened after a takeover.
func (o *openFile) reopenFlags() int {
	if o.node.isDir() {
		return unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC
	}
	return backingFlags(o.flags)
}

// reopenTimeout is how long a request waits for a free descriptor or for memory to reopen its
// handle. It waits because it may be a WRITE whose data would otherwise be lost.
const reopenTimeout = 10 * time.Second

// retryHandle reopens a handle that rebuild could not open. The result may still lack a descriptor.
// It is nil if the handle has been released in the meantime.
func (f *fileSystem) retryHandle(o *openFile) *openFile {
	// poll, because no event signals free resources
	for until := time.Now().Add(reopenTimeout); ; time.Sleep(reopenTimeout / 1000) {
		var err error
		if o, err = f.tryHandle(o.id); !isResourceShortage(err) || time.Now().After(until) {
			return o
		}
	}
}

// tryHandle makes one attempt for retryHandle.
func (f *fileSystem) tryHandle(id uint64) (*openFile, error) {
	f.retrying.Lock()
	defer f.retrying.Unlock()
	o := f.handles.get(id)
	if o == nil || o.fd >= 0 { // another request has opened it
		return o, nil
	}
	fd, err := f.reopenHandle(o)
	if err != nil {
		return o, err
	}
	return f.handles.replace(o, fd), nil
}

// isResourceShortage reports whether an open failed for lack of descriptors or memory.
func isResourceShortage(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM)
}

// reopenHandle is like reopen, for a previous daemon's handle, whose inode may be unlinked. It also
// records the file's mtime, which is the last mtime that the kernel sent, so that later WRITEs do
// not change it.
func (f *fileSystem) reopenHandle(o *openFile) (fd int, err error) {
	n := o.node
	flags := o.reopenFlags()
	if pin := f.inodes.pinOf(n); pin < 0 {
		fd, err = f.reopen(n, flags)
	} else { // omit O_NOFOLLOW, because the path ends in a procfs link
		fd, err = unix.Open(procPath(pin), flags&^unix.O_NOFOLLOW, 0)
	}
	if err == nil && n.isRegular() && o.writes() {
		if st, err := f.attributesOf(n, fd); err == nil {
			var a fuse.Attr
			fillAttr(&st, &a)
			n.mtime.setInitial(&a)
		}
	}
	return fd, err
}

// pinOf returns a node's pinFD, or -1 if the node is not pinned. If rebuild could not get the
// descriptor from the supervisor, pinOf tries again.
func (t *inodeTable) pinOf(n *node) int {
	t.mu.RLock()
	fd := n.pinFD
	missing := n.pinFD < 0 && n.pinStored
	t.mu.RUnlock()
	if !missing {
		return fd
	}
	if fd = t.takeStoredPin(n); fd < 0 {
		return -1
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if n.pinFD >= 0 {
		_ = unix.Close(fd)
	} else {
		n.pinFD = fd
	}
	return n.pinFD
}
