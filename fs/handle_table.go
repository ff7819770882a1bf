package fs

import (
	"maps"
	"slices"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/format/session"
	"github.com/tierfs/tierfs/internal/volume/segments"
)

// An openFile is a file or a directory that the broker has opened.
type openFile struct {
	id     uint64
	node   *node
	flags  uint32 // open(2) flags, as the kernel sent them
	fd     int    // -1 if it could not be reopened after a takeover: see retryHandle
	slot   session.HandleSlot
	unique uint64 // id of the opening request if a previous daemon handled it, else 0

	refs int // guarded by node.mu; 1 for the handle plus 1 for each borrower of fd

	// file is node.file with a reference of its own, because the kernel may forget an inode before
	// it releases the last handle.
	file    *segments.File
	listing listing // of a directory
	direct  directReads
}

func (o *openFile) writes() bool { return o.flags&unix.O_ACCMODE != unix.O_RDONLY }

// put drops one reference, and closes the descriptor if that was the last reference.
func (o *openFile) put() {
	o.node.mu.Lock()
	o.refs--
	last := o.refs == 0
	o.node.mu.Unlock()
	if last && o.fd >= 0 {
		_ = unix.Close(o.fd) // callers that need durability get their errors from fsync
	}
}

// handleTable maps handle numbers to open files. Numbers are never reused. A handle is added to the
// session table, for the next daemon, before the kernel learns of it.
type handleTable struct {
	volume       *segments.Volume
	inodes       *inodeTable
	sessionTable *session.Table

	mu       sync.RWMutex
	byID     map[uint64]*openFile
	byUnique map[uint64]*openFile // handles that a previous daemon opened, by request id
}

func newHandleTable(v *segments.Volume, inodes *inodeTable, m *session.Table) *handleTable {
	return &handleTable{volume: v, inodes: inodes, sessionTable: m, byID: map[uint64]*openFile{}, byUnique: map[uint64]*openFile{}}
}

// addHandle creates a handle for fd. It takes ownership of fd, even if it fails. unique is the id
// of the request.
func (f *fileSystem) addHandle(n *node, fd int, flags uint32, unique uint64) (*openFile, error) {
	t := f.handles
	if f.inodes.opened(n) {
		f.storePin(n)
	}
	o := &openFile{node: n, fd: fd, flags: flags, refs: 1, id: t.sessionTable.NextHandle()}
	var err error
	o.slot, err = t.sessionTable.AddHandle(session.Open{Number: o.id, Node: n.id, Flags: flags, Unique: originalUnique(unique)})
	if err != nil {
		_ = unix.Close(fd)
		f.inodes.closed(n)
		return nil, err
	}
	t.add(o, (*segments.File).Opened)
	return o, nil
}

// add adds a handle that already has a slot in the session table. For a regular file, it calls
// opened with the handle's file.
func (t *handleTable) add(o *openFile, opened func(f *segments.File, write bool)) {
	n := o.node
	if n.isRegular() {
		o.file = t.volume.Table.FileOf(n.handle)
		opened(o.file, o.writes())
	}
	t.mu.Lock()
	t.byID[o.id] = o
	if o.unique != 0 {
		t.byUnique[o.unique] = o
	}
	t.mu.Unlock()
	if o.fd >= 0 {
		n.registerHandle(o)
	}
}

// replace replaces a handle that has no descriptor with a copy that uses fd.
func (t *handleTable) replace(o *openFile, fd int) *openFile {
	with := &openFile{id: o.id, node: o.node, flags: o.flags, fd: fd, slot: o.slot, unique: o.unique, refs: 1, file: o.file}
	t.mu.Lock()
	t.byID[o.id] = with
	if t.byUnique[o.unique] == o {
		t.byUnique[o.unique] = with
	}
	t.mu.Unlock()
	with.node.registerHandle(with)
	return with
}

// all returns all open handles.
func (t *handleTable) all() []*openFile {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.byID))
}

// writes reports whether the handle with the given number is open for writing.
func (t *handleTable) writes(id uint64) bool {
	o := t.get(id)
	return o != nil && o.file != nil && o.writes()
}

// get returns an open handle, or nil. Its descriptor stays open for the request, because the kernel
// releases a handle only after the last request on it.
func (t *handleTable) get(id uint64) *openFile {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID[id]
}

// handle returns the open handle of a request.
func (f *fileSystem) handle(id uint64) (*openFile, fuse.Status) {
	o := f.handles.get(id)
	if o != nil && o.fd < 0 {
		o = f.retryHandle(o)
	}
	switch {
	case o == nil:
		return nil, fuse.EBADF
	case o.fd < 0:
		return nil, fuse.EIO
	}
	return o, fuse.OK
}

// fileHandle is handle for a request that is only valid for regular files.
func (f *fileSystem) fileHandle(id uint64) (*openFile, fuse.Status) {
	o, code := f.handle(id)
	if code.Ok() && o.file == nil {
		return nil, fuse.EBADF
	}
	return o, code
}

// takeReplayed returns the handle that a previous daemon created for a replayed request, or nil if
// there is none. Each handle is returned only once.
func (t *handleTable) takeReplayed(unique uint64) *openFile {
	if !isReplayed(unique) {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.byUnique[originalUnique(unique)]
	delete(t.byUnique, originalUnique(unique))
	return o
}

// remove closes a handle. A missing handle means that the request is a replay, and that the
// previous daemon has already closed the handle.
func (t *handleTable) remove(id uint64) {
	t.mu.Lock()
	o := t.byID[id]
	delete(t.byID, id)
	if o != nil && t.byUnique[o.unique] == o {
		delete(t.byUnique, o.unique)
	}
	t.mu.Unlock()
	if o != nil {
		t.sessionTable.DropHandle(o.slot) // must precede dropping the inode's slot, to which it refers
		o.close()
		t.inodes.closed(o.node)
	}
}

// clear closes all handles after an unmount.
func (t *handleTable) clear() {
	for _, o := range t.takeAll() {
		t.sessionTable.DropHandle(o.slot)
		o.close()
		t.inodes.closed(o.node)
	}
}

// abandon closes the descriptors of all handles. The handles stay in the session table.
func (t *handleTable) abandon() {
	for _, o := range t.takeAll() {
		o.put()
	}
}

func (t *handleTable) takeAll() map[uint64]*openFile {
	t.mu.Lock()
	defer t.mu.Unlock()
	open := t.byID
	t.byID, t.byUnique = nil, nil
	return open
}

func (t *handleTable) size() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byID)
}

// close closes a handle that has been removed from the table.
func (o *openFile) close() {
	n := o.node
	n.mu.Lock()
	for i := range n.open {
		if n.open[i] == o {
			n.open = append(n.open[:i], n.open[i+1:]...)
			break
		}
	}
	n.mu.Unlock()
	o.put()
	o.closeFile()
}

// closeFile tells the volume that the handle is closed.
func (o *openFile) closeFile() {
	if o.file != nil {
		o.file.Closed(o.writes())
		o.file.Release()
	}
}

// A borrowed descriptor is valid until release.
type borrowed struct {
	fd    int
	owner *openFile // the handle that owns fd, or nil if fd was opened for this request
	keep  bool      // fd is the backing directory's descriptor, which stays open
}

func (l borrowed) release() {
	switch {
	case l.owner != nil:
		l.owner.put()
	case !l.keep:
		_ = unix.Close(l.fd)
	}
}

// descriptor returns a descriptor for an inode. It borrows the descriptor of an open handle if
// there is one, which saves two system calls and also works for an unlinked inode. Otherwise it
// opens the inode with flags. If flags include O_PATH, any descriptor is sufficient.
func (f *fileSystem) descriptor(n *node, flags int) (borrowed, error) {
	if n.isRoot() {
		return borrowed{fd: f.root, keep: true}, nil
	}
	if o := n.borrow(flags&unix.O_ACCMODE != unix.O_RDONLY); o != nil {
		return borrowed{fd: o.fd, owner: o}, nil
	}
	fd, err := n.handle.Open(f.root, flags)
	if err != nil {
		return borrowed{}, err
	}
	return borrowed{fd: fd}, nil
}

// registerHandle makes the descriptor of an open handle available to [fileSystem.descriptor].
func (n *node) registerHandle(o *openFile) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.open = append(n.open, o)
}

// borrow returns an open handle with an additional reference, or nil. If write is set, the handle
// must be open for writing.
func (n *node) borrow(write bool) *openFile {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, o := range n.open {
		if !write || o.writes() {
			o.refs++
			return o
		}
	}
	return nil
}
