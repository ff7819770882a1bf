package fs

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/internal/linux"
)

// attrsOnly is the notification offset that invalidates only the attributes of an inode, and not
// its pages.
const attrsOnly = -1

// A notifier invalidates attributes and names in the kernel's cache that have changed in the
// backing directory, or that a failed request may have partly changed. It also makes the kernel
// drop inodes when there are too many (see prune.go). It runs in its own goroutine, because a
// notification may block in the kernel.
type notifier struct {
	inodes *inodeTable
	kernel kernel

	wake  chan struct{} // capacity 1
	quit  chan struct{}
	ended chan struct{}

	mu         sync.Mutex
	pending    map[linux.Handle]struct{} // guarded by mu; inodes whose attributes are stale
	namesStale bool                      // guarded by mu; set if names may be stale
	waiting    []chan struct{}           // guarded by mu; closed once the notifications above are sent
}

// kernel is the part of a device that a notifier uses.
type kernel interface {
	InodeNotify(node uint64, off, length int64) fuse.Status
	EpochNotify() fuse.Status
	PruneNotify(nodes []uint64) fuse.Status
}

func newNotifier(inodes *inodeTable, kernel kernel) *notifier {
	return &notifier{
		inodes:  inodes,
		kernel:  kernel,
		wake:    make(chan struct{}, 1),
		quit:    make(chan struct{}),
		ended:   make(chan struct{}),
		pending: map[linux.Handle]struct{}{},
	}
}

// changed records that the attributes of an inode are stale. It does not block.
func (n *notifier) changed(h linux.Handle) {
	n.mu.Lock()
	n.pending[h] = struct{}{}
	n.mu.Unlock()
	n.wakeUp()
}

// dropAttributes is like changed, but waits until the kernel has invalidated the attributes. It
// returns false if the notifier has stopped. Request handlers must not call it.
func (n *notifier) dropAttributes(h linux.Handle) bool {
	notified := make(chan struct{})
	n.mu.Lock()
	n.pending[h] = struct{}{}
	n.waiting = append(n.waiting, notified)
	n.mu.Unlock()
	n.wakeUp()
	select {
	case <-notified:
		return true
	case <-n.ended:
		return false
	}
}

// namesChanged records that cached names are stale. It does not block.
func (n *notifier) namesChanged() {
	n.mu.Lock()
	n.namesStale = true
	n.mu.Unlock()
	n.wakeUp()
}

func (n *notifier) wakeUp() {
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

func (n *notifier) take() (inodes map[linux.Handle]struct{}, names bool, waiting []chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	inodes = n.pending
	names = n.namesStale
	waiting = n.waiting
	n.pending = map[linux.Handle]struct{}{}
	n.namesStale = false
	n.waiting = nil
	return inodes, names, waiting
}

// run sends notifications until stop is called. It ignores their errors, which mean that the kernel
// has just forgotten the inode, that the file system was unmounted, or that the kernel is too old
// for EpochNotify and will use stale names for at most cacheTimeout.
func (n *notifier) run() {
	defer close(n.ended)
	for {
		select {
		case <-n.quit:
			return
		case <-n.inodes.unopened.tooMany:
			if n.inodes.prune(n.kernel.PruneNotify) {
				n.inodes.unopened.wakeUp()
			}
			continue
		case <-n.wake:
		}
		inodes, names, waiting := n.take()
		if names {
			n.kernel.EpochNotify()
		}
		for h := range inodes {
			if node := n.inodes.find(h); node != nil {
				n.kernel.InodeNotify(node.id, attrsOnly, 0)
			}
		}
		for _, notified := range waiting {
			close(notified)
		}
	}
}

// refreshAttributes invalidates the cached attributes of an inode, which a failed request may have
// changed.
func (f *fileSystem) refreshAttributes(n *node) {
	if f.notify != nil {
		f.notify.changed(n.handle())
	}
}

// refreshNames makes the kernel look up every name again, because a failed request may have changed
// a name. As a side effect, the kernel detaches any file system that is mounted inside the mount.
func (f *fileSystem) refreshNames() {
	if f.notify != nil {
		f.notify.namesChanged()
	}
}

// stop ends run and waits for it.
func (n *notifier) stop() {
	close(n.quit)
	<-n.ended
}
