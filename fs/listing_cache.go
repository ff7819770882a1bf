package fs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// listingFlags returns the flags for a directory that was just opened. They say whether the handle may use the listing that the kernel has cached, and
// fill it. A broker that starts lists each partition six times.
//
// The kernel drops a cached listing when a name in it changes through the mount. Three cases are left to this function:
//
//   - A handle answers from the names that it read at its start. If two filled the cache at once, the older one could add its names to those of
//     the newer one. So only a directory's sole handle uses the cache.
//   - Package tier plants partitions in the root, and takes them back. So the root is never cached.
//   - A request that failed may have changed a name all the same. So the listing is dropped if the directory below has changed since the last open.
func (f *fileSystem) listingFlags(o *openFile) (flags uint32) {
	n := o.node
	var st unix.Stat_t
	if n.isRoot() || unix.Fstat(o.fd, &st) != nil {
		return 0
	}
	if changed := st.Ctim.Nano(); n.listedCtime.Swap(changed) == changed {
		flags |= fuse.FOPEN_KEEP_CACHE
	}
	if f.inodes.isOpenOnce(n) {
		flags |= fuse.FOPEN_CACHE_DIR
	}
	return flags
}

// isOpenOnce reports whether a node has exactly one open handle.
func (t *inodeTable) isOpenOnce(n *node) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return n.opens == 1
}
