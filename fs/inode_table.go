package fs

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ptrset"
)

// Lock order: inodeTable.pinMu comes first. inodeTable.mu, node.mu and handleTable.mu are leaf
// locks. None of them is held while another lock is acquired, or during a call into the kernel.

// A node is an inode that the kernel knows, or that has an open handle. Kafka causes four nodes for
// each segment, so state that few nodes have is in the maps of inodeTable.
type node struct {
	id    uint64
	file  *volume.File      // holds one reference; nil unless the inode is a regular file
	other *otherInode       // set instead of file
	slot  session.InodeSlot // slot in the session table; the root has none

	// Guarded by inodeTable.mu.
	opens     int32 // open handles
	lookups   uint64
	settledAt time.Duration // since inodeTable.created: see lookupsSettled
	unopened  bool          // counted in inodeTable.unopened
	toProbe   bool          // counted in inodeTable.toProbe

	inexact bool // inherited at a takeover, so that lookups may be too high: see inexact.go

	// Guarded by mu.
	use       descriptorUse
	onReserve bool      // a WRITE has used the reserve since the last fsync or close that returned ENOSPC
	open      *openFile // the first of a list of handles
	mu        sync.Mutex

	writing writeLock
}

// otherInode describes an inode that is not a regular file.
type otherInode struct {
	handle linux.Handle
	isDir  bool
	// listedCtime is a directory's backing ctime at the time when its cached listing was last
	// invalidated, in Unix nanoseconds.
	listedCtime atomic.Int64
}

// newNode takes ownership of the reference to file, which is nil unless the inode is a regular file.
func newNode(in session.Inode, slot session.InodeSlot, file *volume.File) *node {
	n := &node{id: in.Number, file: file, slot: slot, lookups: in.Lookups}
	if file == nil {
		n.other = &otherInode{handle: in.Handle, isDir: in.Format == unix.S_IFDIR}
	}
	return n
}

func (n *node) handle() linux.Handle {
	if n.file != nil {
		return n.file.Handle()
	}
	return n.other.handle
}

func (n *node) isRoot() bool    { return n.id == fuse.FUSE_ROOT_ID }
func (n *node) isDir() bool     { return n.other != nil && n.other.isDir }
func (n *node) isRegular() bool { return n.file != nil }

func (n *node) String() string {
	if n == nil {
		return "unknown"
	}
	return fmt.Sprintf("%d (%s)", n.id, n.handle())
}

// inodeTable maps numbers and file handles to nodes. A node is in the session table, for the next
// daemon, from before the kernel learns of it until the kernel has forgotten it.
type inodeTable struct {
	root         int // descriptor of the backing directory, used to open file handles
	sessionTable *session.Table
	keeper       Keeper
	log          *slog.Logger
	created      time.Time

	pinMu sync.Mutex // held while a pin is used or removed

	mu         sync.RWMutex
	byID       *ptrset.Set[uint64, node]
	byHandle   *ptrset.Set[linux.Handle, node]
	pins       map[*node]*pin
	syncErrors map[*node]*syncError
	toProbe    int // the number of inexact nodes that need a probe
	unopened   unopenedNodes

	// pruning is held exclusively while the kernel prunes inodes, and in shared mode while
	// neverPrune removes a node from unopened. It is acquired before mu.
	pruning sync.RWMutex
}

func newInodeTable(root volume.Dir, m *session.Table, k Keeper, log *slog.Logger) *inodeTable {
	t := &inodeTable{
		root:         root.FD,
		sessionTable: m,
		keeper:       k,
		log:          log,
		created:      time.Now(),
		byID:         ptrset.New(func(n *node) uint64 { return n.id }),
		byHandle:     ptrset.New((*node).handle),
		pins:         map[*node]*pin{},
		syncErrors:   map[*node]*syncError{},
		unopened:     unopenedNodes{limit: maxUnopened, tooMany: make(chan struct{}, 1)},
	}
	n := newNode(session.Inode{Number: fuse.FUSE_ROOT_ID, Handle: root.Handle, Format: unix.S_IFDIR}, 0, nil)
	t.byID.Put(n)
	t.byHandle.Put(n)
	return t
}

// get returns the node with the given number, or nil. Handlers return ESTALE for nil, because the
// number then does not belong to a live inode of this mount.
func (t *inodeTable) get(id uint64) *node {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID.Get(id)
}

// find returns the node with the given file handle, or nil if the kernel does not know the inode.
func (t *inodeTable) find(h linux.Handle) *node {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byHandle.Get(h)
}

// add returns the node of e and increments its lookup count. It takes ownership of the reference to
// e.File. It fails if the session table has no space for another node.
func (t *inodeTable) add(e volume.Entry) (*node, error) {
	n, known, err := t.addLocked(e)
	if (known || err != nil) && e.File != nil {
		e.File.Release() // the node has its own reference
	}
	return n, err
}

func (t *inodeTable) addLocked(e volume.Entry) (n *node, known bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n = t.byHandle.Get(e.Handle); n != nil {
		t.addLookup(n)
		return n, true, nil
	}
	in := session.Inode{Number: t.sessionTable.NextNode(), Handle: e.Handle, Format: e.Stat.Mode & unix.S_IFMT, Lookups: 1}
	slot, err := t.sessionTable.AddInode(in)
	if err != nil {
		return nil, false, err
	}
	n = newNode(in, slot, e.File)
	t.byID.Put(n)
	t.byHandle.Put(n)
	if in.Format == unix.S_IFREG {
		t.addUnopened(n)
	}
	return n, false, nil
}

// addLookup increments a node's lookup count. The caller must hold mu.
func (t *inodeTable) addLookup(n *node) {
	if n.isRoot() {
		return
	}
	n.lookups++
	t.sessionTable.SetLookups(n.slot, n.lookups)
	if n.inexact {
		n.settledAt = time.Since(t.created) + lookupSettleTime
	}
}

// lookedUpAgain increments the lookup count of a known node.
func (t *inodeTable) lookedUpAgain(n *node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.addLookup(n)
}

// forget decreases a node's lookup count. It drops the node if the count reaches zero and no handle
// is open.
func (t *inodeTable) forget(id, count uint64) {
	t.mu.Lock()
	n := t.byID.Get(id)
	if n == nil || n.isRoot() {
		t.mu.Unlock()
		return
	}
	n.lookups -= min(count, n.lookups)
	t.sessionTable.SetLookups(n.slot, n.lookups)
	if n.lookups > 0 && n.inexact {
		t.setToProbe(n, true)
	}
	dropped := t.dropUnused(n)
	t.mu.Unlock()
	if dropped {
		t.release(n)
	}
}

// dropUnused removes a node from the table if it has no lookups and no open handle, and reports
// whether it did. The caller must hold mu, and must call release for a removed node after unlocking
// mu.
func (t *inodeTable) dropUnused(n *node) bool {
	if n.lookups > 0 || n.opens > 0 || n.isRoot() || t.byID.Get(n.id) != n {
		return false
	}
	t.byID.Delete(n.id)
	if t.byHandle.Get(n.handle()) == n { // see rebuildNode
		t.byHandle.Delete(n.handle())
	}
	delete(t.syncErrors, n)
	t.setToProbe(n, false)
	t.dropUnopened(n)
	return true
}

// release frees the resources of a node that has been removed from the table. It frees the node's
// slot after the supervisor's descriptor. If this daemon dies in between, the next daemon finds a
// slot without lookups and finishes the cleanup.
func (t *inodeTable) release(n *node) {
	t.dropPin(n)
	t.sessionTable.DropInode(n.slot)
	if n.file != nil {
		n.file.Release()
	}
}

// opened increments a node's count of open handles. keep is set if the inode is unlinked, in which
// case the supervisor must get a descriptor for it before the kernel learns of the handle.
func (t *inodeTable) opened(n *node) (keep bool) {
	t.neverPrune(n)
	t.mu.Lock()
	defer t.mu.Unlock()
	n.opens++
	return t.pins[n] != nil
}

// closed undoes opened. It drops the node if the kernel has already forgotten the inode.
func (t *inodeTable) closed(n *node) {
	t.mu.Lock()
	n.opens--
	dropped := t.dropUnused(n)
	t.mu.Unlock()
	if dropped {
		t.release(n)
	}
}

// clear drops all nodes after an unmount.
func (t *inodeTable) clear() {
	for _, n := range t.takeAll() {
		if !n.isRoot() {
			t.release(n)
		}
	}
}

// abandon closes the descriptors of all nodes. The nodes stay in the session table.
func (t *inodeTable) abandon() {
	t.takeAll()

	t.pinMu.Lock()
	defer t.pinMu.Unlock()
	t.mu.Lock()
	pins := t.pins
	t.pins = map[*node]*pin{}
	t.mu.Unlock()
	for _, p := range pins {
		p.close()
	}
}

func (t *inodeTable) takeAll() []*node {
	t.mu.Lock()
	defer t.mu.Unlock()
	nodes := slices.Collect(t.byID.All())
	t.byID.Clear()
	t.byHandle.Clear()
	return nodes
}

// size returns the number of nodes, including the root.
func (t *inodeTable) size() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID.Len()
}

// reopen opens an inode. The caller owns the descriptor.
func (t *inodeTable) reopen(n *node, flags int) (int, error) {
	if n.isRoot() {
		return unix.Openat(t.root, ".", flags, 0)
	}
	if fd, pinned, err := t.openPinned(n, flags); pinned {
		return fd, err
	}
	return n.handle().Open(t.root, flags)
}
