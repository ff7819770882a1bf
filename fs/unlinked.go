package fs

import (
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/volume/segments"
)

// unlinkedName returns the name under which the supervisor stores the descriptor of an unlinked
// inode.
func unlinkedName(id uint64) string { return unlinkedPrefix + strconv.FormatUint(id, 10) }

const unlinkedPrefix = "unlinked."

// pinBeforeUnlink is called before a request removes a name. If the name may be the last link of an
// inode that the kernel knows, it pins the inode with a descriptor until the kernel forgets the
// inode. The kernel may be about to open the inode, whose file handle would otherwise be stale. If
// the inode is open, the supervisor also gets the descriptor before the name is removed. A request
// that fails must call unpin with the result.
func (f *fileSystem) pinBeforeUnlink(dir segments.Dir, name string) handle.Handle {
	e, err := f.volume.Namespace.Lookup(dir, name)
	if err != nil {
		return handle.Handle{} // the name does not exist, or the request will get the same error
	}
	if e.File != nil {
		e.File.Release()
	}
	isDir := e.Stat.Mode&unix.S_IFMT == unix.S_IFDIR
	n := f.inodes.find(e.Handle)
	hasOtherLinks := e.Stat.Nlink > 1 && !isDir
	if hasOtherLinks || n == nil || !f.pinNode(n) {
		return handle.Handle{}
	}
	return e.Handle
}

// pinNode keeps a node's inode alive with a descriptor. It returns false if the inode is already
// pinned or cannot be opened.
func (f *fileSystem) pinNode(n *node) bool {
	fd, err := n.handle.Open(f.root, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return false
	}
	ok, open := f.inodes.setPin(n, fd)
	if !ok {
		_ = unix.Close(fd)
		return false
	}
	if open {
		f.storePin(n)
	}
	return true
}

// storePin passes a node's pinFD to the supervisor, unless the supervisor already has it. The
// node's slot is marked first. If the next daemon finds the mark but no descriptor, the name has
// not been removed yet.
func (f *fileSystem) storePin(n *node) {
	n.pinMu.Lock()
	defer n.pinMu.Unlock()
	fd := f.inodes.markPinStored(n)
	if fd < 0 || f.inodes.keeper == nil {
		return
	}
	if err := f.inodes.keeper.Put(unlinkedName(n.id), fd); err != nil {
		f.log.Warn("cannot pass an open but unlinked file to the supervisor; the file would not survive a daemon restart", "inode", n.String(), "err", err)
	}
}

// unpin undoes pinBeforeUnlink if the name was not removed.
func (f *fileSystem) unpin(h handle.Handle) {
	n := f.inodes.find(h)
	if n == nil {
		return
	}
	n.pinMu.Lock()
	defer n.pinMu.Unlock()
	fd, kept := f.inodes.takePin(n)
	if kept {
		f.inodes.dropStoredPin(n.id)
		f.inodes.clearPinStored(n)
	}
	if fd >= 0 {
		_ = unix.Close(fd)
	}
}

// dropStoredPin makes the supervisor close its descriptor for an inode.
func (t *inodeTable) dropStoredPin(id uint64) {
	if t.keeper != nil {
		_ = t.keeper.Drop(unlinkedName(id)) // an error means that the supervisor and its descriptors are gone
	}
}

// setPin makes fd the node's pinFD. ok is false if the node is already pinned or has been dropped.
// open is set if the node has open handles.
func (t *inodeTable) setPin(n *node, fd int) (ok, open bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n.pinFD >= 0 || t.byID[n.id] != n {
		return false, false
	}
	n.pinFD = fd
	return true, n.opens > 0
}

// markPinStored records that the supervisor is about to get the node's pinFD, and returns that
// descriptor. It returns -1 if the supervisor already has it, or if the node is not pinned.
func (t *inodeTable) markPinStored(n *node) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n.pinStored || n.pinFD < 0 {
		return -1
	}
	n.pinStored = true
	t.sessionTable.SetKept(n.slot, true)
	return n.pinFD
}

func (t *inodeTable) clearPinStored(n *node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n.pinStored = false
	t.sessionTable.SetKept(n.slot, false)
}

// takePin removes pinFD from a node and returns it, or -1 if the node is not pinned.
func (t *inodeTable) takePin(n *node) (fd int, kept bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fd = n.pinFD
	n.pinFD = -1
	return fd, n.pinStored
}
