package fs

import (
	"errors"
	"fmt"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/volume"
)

// A broker keeps each evicted segment and its indexes open until the retention ends. Handles of
// such files ([volume.RarelyUsed]) have no descriptor, and a request that needs one opens the
// inode by its file handle. They do keep their descriptors in two cases:
//
//   - From a write until the next fsync, because a later descriptor might not get the error of a
//     failed write-back.
//   - Once the file has lost a name, because its file handle may become stale.

// descriptorUse decides whether the handles of a node keep their descriptors between requests.
type descriptorUse struct{ rare, unsynced, unlinked bool }

func (u descriptorUse) keeps() bool { return !u.rare || u.unsynced || u.unlinked }

// adjustDescriptors closes or opens the descriptors of a node's handles, according to the current
// state of its file. The caller holds no lock.
func (t *handleTable) adjustDescriptors(n *node) {
	rare := n.file != nil && volume.RarelyUsed(n.file, n.inexact)
	evicted := rare && n.file.State() == volume.Remote

	var handles []*openFile
	n.mu.Lock()
	n.use.rare = rare
	n.use.unsynced = n.use.unsynced && !evicted
	keeps := n.use.keeps()
	for o := n.open; o != nil; o = o.next {
		if hasDescriptor := o.fd >= 0; hasDescriptor != keeps {
			o.users++
			handles = append(handles, o)
		}
	}
	n.mu.Unlock()

	for _, o := range handles {
		if keeps {
			if err := t.attach(o); err != nil {
				t.log.Error("cannot reopen an open file; the next request for the file retries", "handle", o.id, "inode", n.String(), "err", err)
			}
		}
		o.put()
	}
}

// keepDescriptors gives the handles of a node descriptors for as long as they are open.
func (t *handleTable) keepDescriptors(n *node) {
	n.mu.Lock()
	n.use.unlinked = true
	n.mu.Unlock()
	t.adjustDescriptors(n)
}

func (n *node) setUnsynced(unsynced bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.use.unsynced = unsynced
}

// acquire makes o.fd valid until the caller calls put or endWrite.
func (t *handleTable) acquire(o *openFile) error {
	o.node.mu.Lock()
	o.users++
	hasDescriptor := o.fd >= 0
	o.node.mu.Unlock()
	if hasDescriptor {
		return nil
	}

	if err := awaitResources(func() error { return t.attach(o) }); err != nil {
		o.put()
		return lostHandle(err)
	}
	return nil
}

// lostHandle turns the error of reopening a file into EIO. The errors of open(2) would mislead a
// caller that has the file open.
func lostHandle(err error) error { return fmt.Errorf("%v: %w", err, unix.EIO) }

// attach gives a handle a descriptor. The caller counts as one of its users.
func (t *handleTable) attach(o *openFile) error {
	n := o.node
	flags := backingFlags(o.flags)
	if n.isDir() {
		flags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC
	}
	fd, err := t.inodes.reopen(n, flags)
	if err != nil {
		return err
	}

	// The backing file has the last mtime that the kernel sent, and later WRITEs must not change it.
	if n.isRegular() && o.writes() {
		var st unix.Stat_t
		if n.file.Stat(fd, &st) == nil {
			var a fuse.Attr
			fillAttr(&st, &a)
			n.writing.setInitialMtime(&a)
		}
	}

	n.mu.Lock()
	isFirst := o.fd < 0
	if isFirst {
		o.fd = fd
	}
	n.mu.Unlock()
	if !isFirst {
		_ = unix.Close(fd)
	}
	return nil
}

// put ends one use of the descriptor. The last user closes it, unless the handle keeps it.
func (o *openFile) put() {
	fd := -1
	o.node.mu.Lock()
	o.users--
	keeps := !o.closed && o.node.use.keeps()
	if o.users == 0 && !keeps {
		fd, o.fd = o.fd, -1
	}
	o.node.mu.Unlock()

	if fd >= 0 {
		_ = unix.Close(fd) // callers that need durability get their errors from fsync
	}
}

// endWrite is put for a request that may have written to the descriptor.
func (o *openFile) endWrite() {
	o.node.setUnsynced(true)
	o.put()
}

// reopenTimeout is how long a request for an open file waits for a free descriptor or for memory. It
// waits because it may be a WRITE whose data would otherwise be lost.
const reopenTimeout = 10 * time.Second

// awaitResources repeats open while it fails for lack of descriptors or memory. It polls, because no
// event signals free resources.
func awaitResources(open func() error) error {
	for until := time.Now().Add(reopenTimeout); ; time.Sleep(reopenTimeout / 1000) {
		err := open()
		isShortage := errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM)
		if !isShortage || time.Now().After(until) {
			return err
		}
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
// there is one, which saves two system calls. Otherwise it opens the inode with flags. If flags
// include O_PATH, any descriptor is sufficient.
func (t *handleTable) descriptor(n *node, flags int) (l borrowed, err error) {
	if n.isRoot() {
		return borrowed{fd: t.inodes.root, keep: true}, nil
	}
	readOnly := flags&unix.O_ACCMODE == unix.O_RDONLY
	o, isOpen := n.borrow(func(o *openFile) bool { return readOnly || o.writes() })
	if o != nil {
		return borrowed{fd: o.fd, owner: o}, nil
	}

	open := func() (err error) {
		l.fd, err = t.inodes.reopen(n, flags)
		return err
	}
	if isOpen {
		err = awaitResources(open)
	} else {
		err = open()
	}
	return l, err
}

// readable returns a descriptor for reading an open file. It prefers the handle's own, which has the
// reader's read-ahead state. Unlike acquire, it works on a disk that has become read-only, and
// under the file's lock.
func (t *handleTable) readable(o *openFile) (borrowed, error) {
	if own, _ := o.node.borrow(func(other *openFile) bool { return other == o }); own != nil {
		return borrowed{fd: o.fd, owner: o}, nil
	}
	l, err := t.descriptor(o.node, unix.O_RDONLY)
	if err != nil {
		return borrowed{}, lostHandle(err)
	}
	return l, nil
}

// borrow returns a suitable handle that has a descriptor, or nil. The caller must call put on it.
// isOpen is set if the node has any handle.
func (n *node) borrow(suits func(*openFile) bool) (_ *openFile, isOpen bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for o := n.open; o != nil; o = o.next {
		if o.fd >= 0 && suits(o) {
			o.users++
			return o, true
		}
	}
	return nil, n.open != nil
}
