package fs

import (
	"errors"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/session"
	"github.com/tierfs/tierfs/tier"
)

// rebuild makes the tables of the last daemon again, from memory and from the holder's descriptors, before any request is answered. No thread of the
// last daemon runs any more, and the volume was opened after its end.
//
// An inode that is gone below gets a node too, and answers ESTALE as before. A handle that cannot be opened again is logged, and its next request
// tries once more. If that fails too, the answer is EIO.
func (f *fileSystem) rebuild() {
	needed := map[uint64]bool{}
	for _, o := range f.memory.Handles() {
		needed[o.Node] = true
	}
	began, kept := time.Now(), f.keptNames()
	for slot, in := range f.memory.Inodes() {
		if in.Lookups == 0 && !needed[in.Number] {
			f.dropSlot(slot, in) // the last daemon died while it dropped the node
			continue
		}
		f.rebuildNode(slot, in, kept[keptName(in.Number)], began)
	}
	f.dropStrays()
	for slot, o := range f.memory.Handles() {
		f.rebuildHandle(slot, o)
	}
}

// dropSlot does the rest of inodeTable.end.
func (f *fileSystem) dropSlot(slot session.InodeSlot, in session.Inode) {
	if in.Kept {
		f.inodes.drop(in.Number)
	}
	f.memory.DropInode(slot)
}

func (f *fileSystem) rebuildNode(slot session.InodeSlot, in session.Inode, kept bool, now time.Time) {
	n := &node{
		id: in.Number, handle: in.Handle, format: in.Format, slot: slot,
		lookups: in.Lookups, spare: -1, inexact: true,
		sync: syncNote{errno: in.SyncError, since: now},
	}
	switch {
	case in.Kept && kept:
		n.kept = true
		n.spare = f.inodes.keptFD(n)
	case in.Kept: // the last daemon died before it removed the name
		f.memory.SetKept(slot, false)
	}
	if n.isRegular() {
		n.file = f.volume.FileOf(n.handle)
	}
	t := f.inodes
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byID[n.id] = n
	if old := t.byHandle[n.handle]; old == nil || old.lookups == 0 {
		t.byHandle[n.handle] = n
	}
	t.questions[n.id] = struct{}{}
}

// keptNames returns the names of the holder's descriptors.
func (f *fileSystem) keptNames() map[string]bool {
	names := map[string]bool{}
	if f.inodes.keeper != nil {
		for _, name := range f.inodes.keeper.Names() {
			names[name] = true
		}
	}
	return names
}

// keptFD returns a duplicate of the holder's descriptor of a node, or -1 if there is none to be had now.
func (t *inodeTable) keptFD(n *node) int {
	if fd, ok := t.keeper.Take(keptName(n.id)); ok {
		return fd
	}
	return -1
}

// dropStrays drops the holder's descriptors that belong to no node. The last daemon died after it put them there, or before it dropped them.
func (f *fileSystem) dropStrays() {
	if f.inodes.keeper == nil {
		return
	}
	kept := map[string]bool{}
	for id, n := range f.inodes.byID { // without the lock: nobody else uses the table yet
		if n.kept {
			kept[keptName(id)] = true
		}
	}
	for _, name := range f.inodes.keeper.Names() {
		if strings.HasPrefix(name, keptPrefix) && !kept[name] {
			_ = f.inodes.keeper.Drop(name)
		}
	}
}

func (f *fileSystem) rebuildHandle(slot session.HandleSlot, h session.Open) {
	n := f.inodes.get(h.Node)
	o := &openFile{id: h.Number, node: n, flags: h.Flags, slot: slot, unique: h.Unique, refs: 1}
	var err error
	if o.fd, err = f.openAgain(o); err != nil {
		o.fd = -1
		f.log.Error("cannot reopen an open file after the takeover; the next request for the file retries",
			"handle", o.id, "inode", n.String(), "err", err)
	}
	f.inodes.opened(n)
	f.handles.add(o, (*tier.File).Reopened)
}

// flagsAgain returns the flags with which a handle is opened again.
func (o *openFile) flagsAgain() int {
	if o.node.isDir() {
		return unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC
	}
	return flagsBelow(o.flags)
}

// scarceWait is how long a request waits for a free descriptor or memory to open its handle again. It may be a WRITE whose bytes would be lost.
const scarceWait = 10 * time.Second

// retryHandle opens a handle that rebuild could not open. The result may still have no descriptor. It is nil if the handle was released meanwhile.
func (f *fileSystem) retryHandle(o *openFile) *openFile {
	for until := time.Now().Add(scarceWait); ; time.Sleep(scarceWait / 1000) { // no event tells when there are enough again
		var err error
		if o, err = f.tryHandle(o.id); !isScarce(err) || time.Now().After(until) {
			return o
		}
	}
}

// tryHandle is one try of retryHandle.
func (f *fileSystem) tryHandle(id uint64) (*openFile, error) {
	f.retrying.Lock()
	defer f.retrying.Unlock()
	o := f.handles.get(id)
	if o == nil || o.fd >= 0 { // another request has opened it
		return o, nil
	}
	fd, err := f.openAgain(o)
	if err != nil {
		return o, err
	}
	return f.handles.replace(o, fd), nil
}

// isScarce reports whether an open failed for want of descriptors or memory.
func isScarce(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM)
}

// openAgain is reopen for a handle of another daemon, whose inode may have no name. It also notes the file's mtime, which is the last one that the
// kernel has sent: WRITEs that come later must not change it.
func (f *fileSystem) openAgain(o *openFile) (fd int, err error) {
	n, flags := o.node, o.flagsAgain()
	if spare := f.inodes.spareOf(n); spare < 0 {
		fd, err = f.reopen(n, flags)
	} else { // without O_NOFOLLOW, because the path ends in a link of procfs
		fd, err = unix.Open(procPath(spare), flags&^unix.O_NOFOLLOW, 0)
	}
	if err == nil && n.isRegular() && o.writes() {
		if st, err := f.attributesOf(n, fd); err == nil {
			var a fuse.Attr
			fillAttr(&st, &a)
			n.mtime.told(&a)
		}
	}
	return fd, err
}

// spareOf returns the spare descriptor of a node, or -1 if there is none. If rebuild could not get it from the holder, it tries again.
func (t *inodeTable) spareOf(n *node) int {
	t.mu.RLock()
	fd, missing := n.spare, n.spare < 0 && n.kept
	t.mu.RUnlock()
	if !missing {
		return fd
	}
	if fd = t.keptFD(n); fd < 0 {
		return -1
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if n.spare >= 0 {
		_ = unix.Close(fd)
	} else {
		n.spare = fd
	}
	return n.spare
}
