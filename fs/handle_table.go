package fs

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ptrset"
)

// An openFile is a file or a directory that the broker has opened.
type openFile struct {
	id    uint64
	node  *node  // stays in the inode table until its last handle is closed
	flags uint32 // open(2) flags, as the kernel sent them
	slot  session.HandleSlot
	// unique is the id of the opening request if a previous daemon handled it, else 0. handleTable.mu
	// guards it.
	unique uint64
	reads  atomic.Pointer[readState] // nil until first needed

	// Guarded by node.mu.
	next   *openFile // the node's next handle
	fd     int       // -1 if there is none: see descriptor.go
	users  int32     // the requests that use fd, which they may read without the lock
	closed bool
}

// readState is the part of an openFile that few handles need.
type readState struct {
	listing listing // of a directory
	direct  directReads
}

func (o *openFile) readState() *readState {
	if o.reads.Load() == nil {
		o.reads.CompareAndSwap(nil, new(readState))
	}
	return o.reads.Load()
}

func (o *openFile) writes() bool { return o.flags&unix.O_ACCMODE != unix.O_RDONLY }

// handleTable maps handle numbers to open files, and manages their descriptors: see descriptor.go.
// Numbers are never reused. A handle is added to the session table, for the next daemon, before the
// kernel learns of it.
type handleTable struct {
	inodes       *inodeTable
	sessionTable *session.Table
	log          *slog.Logger

	mu   sync.RWMutex
	byID *ptrset.Set[uint64, openFile]
}

func newHandleTable(inodes *inodeTable, m *session.Table, log *slog.Logger) *handleTable {
	byID := ptrset.New(func(o *openFile) uint64 { return o.id })
	return &handleTable{inodes: inodes, sessionTable: m, log: log, byID: byID}
}

// create creates a handle for fd. It takes ownership of fd, even if it fails. unique is the id
// of the request.
func (t *handleTable) create(n *node, fd int, flags uint32, unique uint64) (*openFile, error) {
	if t.inodes.opened(n) {
		t.inodes.storePin(n)
	}
	o := &openFile{node: n, fd: fd, flags: flags, id: t.sessionTable.NextHandle()}
	var err error
	o.slot, err = t.sessionTable.AddHandle(session.Open{Number: o.id, Node: n.id, Flags: flags, Unique: fusedev.OriginalUnique(unique)})
	if err != nil {
		_ = unix.Close(fd)
		t.inodes.closed(n)
		return nil, err
	}
	t.add(o, (*volume.File).Opened)
	t.adjustDescriptors(n)
	return o, nil
}

// add adds a handle that already has a slot in the session table. For a regular file, it calls
// opened with the handle's file.
func (t *handleTable) add(o *openFile, opened func(f *volume.File, write bool)) {
	n := o.node
	if n.file != nil {
		opened(n.file, o.writes())
	}

	n.mu.Lock()
	o.next, n.open = n.open, o
	n.mu.Unlock()

	t.mu.Lock()
	t.byID.Put(o)
	t.mu.Unlock()
}

// all returns all open handles.
func (t *handleTable) all() []*openFile {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(t.byID.All())
}

// writes reports whether the handle with the given number is open for writing.
func (t *handleTable) writes(id uint64) bool {
	o := t.get(id)
	return o != nil && o.node.file != nil && o.writes()
}

// get returns an open handle, or nil. The kernel releases a handle only after the last request on it.
func (t *handleTable) get(id uint64) *openFile {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID.Get(id)
}

// takeReplayed returns the handle that a previous daemon created for a replayed request, or nil if
// there is none. Each handle is returned only once.
func (t *handleTable) takeReplayed(unique uint64) *openFile {
	if !fusedev.IsReplayed(unique) {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for o := range t.byID.All() { // a takeover replays too few requests to justify an index
		if o.unique == fusedev.OriginalUnique(unique) {
			o.unique = 0
			return o
		}
	}
	return nil
}

// remove closes a handle. A missing handle means that the request is a replay, and that the
// previous daemon has already closed the handle.
func (t *handleTable) remove(id uint64) {
	t.mu.Lock()
	o := t.byID.Get(id)
	t.byID.Delete(id)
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
		o.detach()
	}
}

func (t *handleTable) takeAll() []*openFile {
	t.mu.Lock()
	defer t.mu.Unlock()
	open := slices.Collect(t.byID.All())
	t.byID.Clear()
	return open
}

func (t *handleTable) size() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID.Len()
}

// close closes a handle that has been removed from the table.
func (o *openFile) close() {
	o.detach()
	if file := o.node.file; file != nil {
		file.Closed(o.writes())
	}
}

// detach removes a handle from its node. Its descriptor is closed when the last user is done.
func (o *openFile) detach() {
	n := o.node
	n.mu.Lock()
	at := &n.open
	for *at != o {
		at = &(*at).next
	}
	*at = o.next
	n.use.unsynced = n.use.unsynced && n.open != nil
	o.closed = true
	o.users++
	n.mu.Unlock()

	o.put()
}

// pathOf returns the path of an inode. If the inode has no path, it returns the inode's
// number and file handle.
func (t *handleTable) pathOf(id uint64) string {
	n := t.inodes.get(id)
	if n == nil {
		return strconv.FormatUint(id, 10)
	}

	// The kernel may have dropped the backing name of a file that has no descriptor.
	if n.file != nil {
		dir, name := volume.KnownName(n.file)
		if parent := t.inodes.find(dir); parent != nil {
			return filepath.Join(t.pathOf(parent.id), name)
		}
	}

	l, err := t.descriptor(n, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return n.String()
	}
	defer l.release()
	path, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(l.fd))
	if err != nil || path == "/" { // the kernel has not looked up the name since it opened the inode
		return n.String()
	}
	return path
}

// nameOf returns the path of an inode for messages, with the file name that the broker sees. If the
// inode has no path, it returns the inode's number and file handle.
func (t *handleTable) nameOf(n *node) string {
	if n == nil {
		return "unknown"
	}
	path := t.pathOf(n.id)
	if name, ok := strings.CutSuffix(path, backing.RemoteSuffix); ok {
		return name + bucket.LogSuffix
	}
	return path
}
