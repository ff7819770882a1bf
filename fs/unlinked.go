package fs

import (
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// unlinkedName returns the name under which the supervisor stores the descriptor of an unlinked
// inode.
func unlinkedName(id uint64) string { return unlinkedPrefix + strconv.FormatUint(id, 10) }

const unlinkedPrefix = "unlinked."

// A pin keeps an unlinked inode alive. inodeTable.pinMu guards its fields.
type pin struct {
	fd     int  // -1 after a takeover, until openPinned gets it from the supervisor
	stored bool // the supervisor has a duplicate of fd, or is about to get one
}

func (p *pin) close() {
	if p.fd >= 0 {
		_ = unix.Close(p.fd)
	}
}

// pinBeforeUnlink is called before a request removes a name. If the name may be the last link of an
// inode that the kernel knows, it pins the inode with a descriptor until the kernel forgets the
// inode. The kernel may be about to open the inode, whose file handle would otherwise be stale. If
// the inode is open, the supervisor also gets the descriptor before the name is removed. A request
// that fails must call unpin with the result.
func (f *fileSystem) pinBeforeUnlink(dir volume.Dir, name string) linux.Handle {
	e, err := f.volume.Namespace.Lookup(dir, name)
	if err != nil {
		return linux.Handle{} // the name does not exist, or the request will get the same error
	}
	if e.File != nil {
		e.File.Release()
	}
	isDir := e.Stat.Mode&unix.S_IFMT == unix.S_IFDIR
	n := f.inodes.find(e.Handle)
	if n == nil {
		return linux.Handle{}
	}
	f.handles.keepDescriptors(n) // also with other links, which may be outside the mount

	hasOtherLinks := e.Stat.Nlink > 1 && !isDir
	if hasOtherLinks || !f.inodes.pinNode(n) {
		return linux.Handle{}
	}
	return e.Handle
}

// pinNode keeps a node's inode alive with a descriptor. It returns false if the inode is already
// pinned or cannot be opened.
func (t *inodeTable) pinNode(n *node) bool {
	fd, err := n.handle().Open(t.root, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return false
	}
	ok, open := t.setPin(n, fd)
	if !ok {
		_ = unix.Close(fd)
		return false
	}
	if open {
		t.storePin(n)
	}
	return true
}

// storePin passes a node's pin to the supervisor, unless the supervisor already has it. The
// node's slot is marked first. If the next daemon finds the mark but no descriptor, the name has
// not been removed yet.
func (t *inodeTable) storePin(n *node) {
	p := t.lockPin(n)
	if p == nil {
		return
	}
	defer t.pinMu.Unlock()
	if p.stored {
		return
	}

	p.stored = true
	t.setKept(n, true)
	if err := t.keeper.Put(unlinkedName(n.id), p.fd); err != nil {
		t.log.Warn("cannot pass an open but unlinked file to the supervisor; the file would not survive a daemon restart", "inode", n.String(), "err", err)
	}
}

// unpin undoes pinBeforeUnlink if the name was not removed.
func (t *inodeTable) unpin(h linux.Handle) {
	if n := t.find(h); n != nil {
		t.dropPin(n)
	}
}

// dropPin closes the pin of a node here and in the supervisor, if there is one.
func (t *inodeTable) dropPin(n *node) {
	p := t.lockPin(n)
	if p == nil {
		return
	}
	if p.stored {
		t.dropStoredPin(n.id)
		t.setKept(n, false)
	}
	t.mu.Lock()
	delete(t.pins, n)
	t.mu.Unlock()
	t.pinMu.Unlock()

	p.close() // without the lock, because freeing a large file takes time
}

// dropStoredPin makes the supervisor close its descriptor for an inode.
func (t *inodeTable) dropStoredPin(id uint64) {
	_ = t.keeper.Drop(unlinkedName(id)) // an error means that the supervisor and its descriptors are gone
}

// setPin makes fd the node's pin. ok is false if the node is already pinned or has been dropped.
// open is set if the node has open handles.
func (t *inodeTable) setPin(n *node, fd int) (ok, open bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pins[n] != nil || t.byID.Get(n.id) != n {
		return false, false
	}
	t.pins[n] = &pin{fd: fd}
	return true, n.opens > 0
}

// lockPin returns the pin of a node with pinMu held, or nil. A node without a pin never waits for
// the supervisor.
func (t *inodeTable) lockPin(n *node) *pin {
	if t.pinOf(n) == nil {
		return nil
	}
	t.pinMu.Lock()
	p := t.pinOf(n)
	if p == nil {
		t.pinMu.Unlock()
	}
	return p
}

func (t *inodeTable) pinOf(n *node) *pin {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.pins[n]
}

// setKept marks a node's slot. It needs mu, because the same word has the slot's sync error.
func (t *inodeTable) setKept(n *node, kept bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sessionTable.SetKept(n.slot, kept)
}

// openPinned opens a node through its pin. pinned is false if no pin is available.
func (t *inodeTable) openPinned(n *node, flags int) (fd int, pinned bool, err error) {
	p := t.lockPin(n)
	if p == nil {
		return -1, false, nil
	}
	defer t.pinMu.Unlock()

	if p.fd < 0 {
		stored, ok := t.keeper.Take(unlinkedName(n.id))
		if !ok {
			return -1, false, nil
		}
		p.fd = stored
	}
	fd, err = unix.Open(procPath(p.fd), flags&^unix.O_NOFOLLOW|unix.O_CLOEXEC, 0) // the path is a procfs link
	return fd, true, err
}
