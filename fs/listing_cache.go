package fs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// listingFlags returns the open flags for a directory that was just opened. They determine whether
// the handle may use and fill the kernel's cached listing. The cache matters because a broker lists
// each partition six times during startup.
//
// The kernel invalidates a cached listing when a name in it changes through the mount. This
// function handles the three remaining cases:
//
//   - A handle serves the snapshot that it took at its first read. If two handles filled the cache
//     concurrently, the older snapshot could be mixed into the newer one. A handle therefore uses
//     the cache only if it is the directory's only handle.
//   - Package volume adds and removes seeded partitions in the root, so the root is never cached.
//   - A failed request may still have changed a name. The listing is therefore invalidated if the
//     backing directory has changed since it was cached. That needs a notification, because Linux
//     6.9 to early 6.12 keeps the listing even without FOPEN_KEEP_CACHE.
func (f *fileSystem) listingFlags(o *openFile) uint32 {
	n := o.node
	var st unix.Stat_t
	if n.isRoot() || unix.Fstat(o.fd, &st) != nil {
		return 0
	}
	if !f.inodes.isOpenOnce(n) {
		return fuse.FOPEN_KEEP_CACHE
	}
	if changed := st.Ctim.Nano(); n.other.listedCtime.Load() != changed {
		// The notification waits for page locks. No reader holds any, because this is the only
		// handle.
		if f.notify == nil || !f.notify.kernel.InodeNotify(n.id, 0, 0).Ok() {
			return 0
		}
		n.other.listedCtime.Store(changed)
	}
	return fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_CACHE_DIR
}

// isOpenOnce reports whether a node has exactly one open handle.
func (t *inodeTable) isOpenOnce(n *node) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return n.opens == 1
}
