package fs

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/format/session"
	"github.com/tierfs/tierfs/internal/volume/segments"
)

// Lock order: node.pinMu comes first. inodeTable.mu, node.mu and handleTable.mu are leaf locks.
// None of them is held while another lock is acquired, or during a call into package segments or the
// kernel.

// A node is an inode that the kernel knows, or that has an open handle.
type node struct {
	id     uint64
	handle handle.Handle
	format uint32            // S_IFMT bits, which never change
	file   *segments.File    // holds one reference; nil unless the inode is a regular file
	slot   session.InodeSlot // slot in the session table; the root has none

	pinMu sync.Mutex // held while pinFD is passed to the supervisor or dropped there

	// Guarded by inodeTable.mu.
	lookups    uint64
	opens      int       // open handles
	pinFD      int       // keeps an unlinked inode alive, or is -1: see pinBeforeUnlink
	pinStored  bool      // the supervisor has a duplicate of pinFD, or is about to get one
	inexact    bool      // lookups may be too high: see inexact.go
	unopened   bool      // counted in inodeTable.unopened
	lastLookup time.Time // last lookup since the takeover; only for inexact nodes
	syncErr    syncError

	// writing is held during a write to the backing file. The backing file admits only one writer
	// at a time, and letting the others contend in the kernel costs the daemon a tenth more CPU
	// time.
	writing sync.Mutex
	mtime   mtime // used with the write-back cache

	// listedCtime is a directory's backing ctime at the time when its cached listing was last
	// invalidated, in Unix nanoseconds.
	listedCtime atomic.Int64

	onReserve atomic.Bool // a WRITE has used the reserve since the last fsync or close that returned ENOSPC

	mu   sync.Mutex
	open []*openFile // guarded by mu; handles whose descriptors may be borrowed
}

func (n *node) isRoot() bool    { return n.id == fuse.FUSE_ROOT_ID }
func (n *node) isDir() bool     { return n.format == unix.S_IFDIR }
func (n *node) isRegular() bool { return n.format == unix.S_IFREG }

func (n *node) String() string {
	if n == nil {
		return "unknown"
	}
	return fmt.Sprintf("%d (%s)", n.id, n.handle)
}

// inodeTable maps numbers and file handles to nodes. A node is in the session table, for the next
// daemon, from before the kernel learns of it until the kernel has forgotten it.
type inodeTable struct {
	sessionTable *session.Table
	keeper       Keeper

	mu       sync.RWMutex
	byID     map[uint64]*node
	byHandle map[handle.Handle]*node
	toProbe  map[uint64]struct{} // numbers of the inexact nodes that need a probe
	unopened unopenedNodes

	// pruning is held exclusively while the kernel prunes inodes, and in shared mode while
	// neverPrune removes a node from unopened. It is acquired before mu.
	pruning sync.RWMutex
}

func newInodeTable(root handle.Handle, m *session.Table, k Keeper) *inodeTable {
	n := &node{id: fuse.FUSE_ROOT_ID, handle: root, format: unix.S_IFDIR, pinFD: -1}
	return &inodeTable{
		sessionTable: m,
		keeper:       k,
		byID:         map[uint64]*node{n.id: n},
		byHandle:     map[handle.Handle]*node{root: n},
		toProbe:      map[uint64]struct{}{},
		unopened:     unopenedNodes{limit: maxUnopened, tooMany: make(chan struct{}, 1)},
	}
}

// get returns the node with the given number, or nil. Handlers return ESTALE for nil, because the
// number then does not belong to a live inode of this mount.
func (t *inodeTable) get(id uint64) *node {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID[id]
}

// find returns the node with the given file handle, or nil if the kernel does not know the inode.
func (t *inodeTable) find(h handle.Handle) *node {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byHandle[h]
}

// add returns the node of e and increments its lookup count. It takes ownership of the reference to
// e.File. It fails if the session table has no space for another node.
func (t *inodeTable) add(e segments.Entry) (*node, error) {
	n, known, err := t.addLocked(e)
	if (known || err != nil) && e.File != nil {
		e.File.Release() // the node has its own reference
	}
	return n, err
}

func (t *inodeTable) addLocked(e segments.Entry) (n *node, known bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n = t.byHandle[e.Handle]; n != nil {
		t.addLookup(n)
		return n, true, nil
	}
	n = &node{
		id: t.sessionTable.NextNode(), handle: e.Handle, format: e.Stat.Mode & unix.S_IFMT,
		file: e.File, lookups: 1, pinFD: -1,
	}
	n.slot, err = t.sessionTable.AddInode(session.Inode{Number: n.id, Handle: n.handle, Format: n.format, Lookups: n.lookups})
	if err != nil {
		return nil, false, err
	}
	t.byID[n.id] = n
	t.byHandle[n.handle] = n
	if n.isRegular() {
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
		n.lastLookup = time.Now()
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
	n := t.byID[id]
	if n == nil || n.isRoot() {
		t.mu.Unlock()
		return
	}
	n.lookups -= min(count, n.lookups)
	t.sessionTable.SetLookups(n.slot, n.lookups)
	if n.lookups > 0 && n.inexact {
		t.toProbe[n.id] = struct{}{}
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
	if n.lookups > 0 || n.opens > 0 || n.isRoot() || t.byID[n.id] != n {
		return false
	}
	delete(t.byID, n.id)
	delete(t.byHandle, n.handle)
	delete(t.toProbe, n.id)
	t.dropUnopened(n)
	return true
}

// release frees the resources of a node that has been removed from the table. It frees the node's
// slot after the supervisor's descriptor. If this daemon dies in between, the next daemon finds a
// slot without lookups and finishes the cleanup.
func (t *inodeTable) release(n *node) {
	if n.pinStored {
		t.dropStoredPin(n.id)
	}
	t.sessionTable.DropInode(n.slot)
	n.closePin()
	n.releaseFile()
}

func (n *node) closePin() {
	if n.pinFD >= 0 {
		_ = unix.Close(n.pinFD)
	}
}

func (n *node) releaseFile() {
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
	return n.pinFD >= 0 && !n.pinStored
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
	for _, n := range t.takeAll() {
		n.closePin()
	}
}

func (t *inodeTable) takeAll() map[uint64]*node {
	t.mu.Lock()
	defer t.mu.Unlock()
	nodes := t.byID
	t.byID = nil
	t.byHandle = nil
	clear(t.toProbe)
	return nodes
}

// size returns the number of nodes, including the root.
func (t *inodeTable) size() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byID)
}
