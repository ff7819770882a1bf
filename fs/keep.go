package fs

import (
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/tier"
)

// keptName is the name under which the holder keeps the descriptor of an inode without a name.
func keptName(id uint64) string { return keptPrefix + strconv.FormatUint(id, 10) }

const keptPrefix = "unlinked."

// keepLastName is called before a request removes a name. If that may be the last name of an inode that the kernel knows, it keeps the inode alive by
// a descriptor until the kernel forgets it: the kernel may be about to open the inode, and its file handle would be stale. If the inode is open, the
// holder gets the descriptor too, before the name goes. If the request fails, it calls undoKeep with the result.
func (f *fileSystem) keepLastName(dir tier.Dir, name string) handle.Handle {
	e, err := f.volume.Lookup(dir, name)
	if err != nil {
		return handle.Handle{} // there is no such name, or the request gets the same error
	}
	if e.File != nil {
		e.File.Release()
	}
	isDir := e.Stat.Mode&unix.S_IFMT == unix.S_IFDIR
	n := f.inodes.find(e.Handle)
	if e.Stat.Nlink > 1 && !isDir || n == nil || !f.keepNode(n) {
		return handle.Handle{}
	}
	return e.Handle
}

// keepNode keeps the inode of a node alive. It reports false if it was kept already, or cannot be opened.
func (f *fileSystem) keepNode(n *node) bool {
	fd, err := n.handle.Open(f.root, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return false
	}
	ok, open := f.inodes.setSpare(n, fd)
	if !ok {
		_ = unix.Close(fd)
		return false
	}
	if open {
		f.keepWithHolder(n)
	}
	return true
}

// keepWithHolder gives a node's spare descriptor to the holder, unless the holder has it. The slot says so before: if the next daemon finds no
// descriptor, the name was not removed yet.
func (f *fileSystem) keepWithHolder(n *node) {
	n.keeping.Lock()
	defer n.keeping.Unlock()
	fd := f.inodes.setKept(n)
	if fd < 0 || f.inodes.keeper == nil {
		return
	}
	if err := f.inodes.keeper.Put(keptName(n.id), fd); err != nil {
		f.log.Warn("cannot pass an open but unlinked file to the supervisor; the file would not survive a daemon restart", "inode", n.String(), "err", err)
	}
}

// undoKeep undoes keepLastName, because the name was not removed.
func (f *fileSystem) undoKeep(h handle.Handle) {
	n := f.inodes.find(h)
	if n == nil {
		return
	}
	n.keeping.Lock()
	defer n.keeping.Unlock()
	fd, kept := f.inodes.takeSpare(n)
	if kept {
		f.inodes.drop(n.id)
		f.inodes.unsetKept(n)
	}
	if fd >= 0 {
		_ = unix.Close(fd)
	}
}

// drop makes the holder close its descriptor of an inode.
func (t *inodeTable) drop(id uint64) {
	if t.keeper != nil {
		_ = t.keeper.Drop(keptName(id)) // an error means that the holder is gone, and its descriptors with it
	}
}

// setSpare gives fd to a node. ok is false if the node has a descriptor or was dropped. open means that it has open handles.
func (t *inodeTable) setSpare(n *node, fd int) (ok, open bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n.spare >= 0 || t.byID[n.id] != n {
		return false, false
	}
	n.spare = fd
	return true, n.opens > 0
}

// setKept notes that the holder gets the spare descriptor, and returns that. It returns -1 if the holder has it, or if there is none.
func (t *inodeTable) setKept(n *node) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n.kept || n.spare < 0 {
		return -1
	}
	n.kept = true
	t.memory.SetKept(n.slot, true)
	return n.spare
}

func (t *inodeTable) unsetKept(n *node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n.kept = false
	t.memory.SetKept(n.slot, false)
}

// takeSpare removes the spare descriptor from a node and returns it, or -1 if there is none.
func (t *inodeTable) takeSpare(n *node) (fd int, kept bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fd = n.spare
	n.spare = -1
	return fd, n.kept
}
