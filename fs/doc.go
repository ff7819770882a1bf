// Package fs provides the POSIX view of a volume. It is a FUSE file system that shows the names and
// inodes of the backing directory, and handles the requests that package fusedev reads from the
// kernel. Package volume knows where a segment's data is. Package fs asks it on every request, and
// never caches the result.
//
// # Guarantees
//
//   - The backing directory is accessed only through descriptors and file handles, never by path,
//     so the mount may cover it.
//   - For an inode, the daemon stores a number, a file handle, a type and the kernel's lookup
//     count. For an open file, it stores the inode's number, the open flags and, except for idle
//     evicted segments and sidecar files, a descriptor. The next daemon can rebuild all of this
//     state, because the process keeps no paths, file positions or unwritten data. An unlinked
//     inode has a descriptor until the kernel forgets the inode.
//   - An inode number is never reused during the lifetime of a mount. Hard links share a number,
//     because inodes are identified by their file handle.
//   - A READ returns either all requested data up to the end of the file, or an error. For a remote
//     segment, package coldread chooses the error.
//   - No request except LSEEK fails with ENOSYS, because the kernel would stop sending that
//     operation. All errors are mapped to error numbers in errno.go, and unknown errors become EIO.
//   - No lock of this package is held while a request waits for the store.
//   - This package never accesses its own mount, because a daemon that waited for its own reply
//     could not be killed.
//
// # Kernel caches
//
// Only tierfs changes the tree. Names, negative lookups and attributes are therefore valid for an
// hour, and pages stay cached until memory is short. When the volume makes a change that the kernel
// does not know about, such as freeing the blocks of an evicted segment, a goroutine notifies the
// kernel. The directory of a new replica may be replaced during a LOOKUP in it: see new_replica.go.
// Kafka reads evicted segments past the page cache: see switcher.go.
//
// # Takeover
//
// A daemon may die at any time, and another process can then serve the same mount ([TakeOver]).
// Callers block in the meantime. The next daemon finds the inodes and open files in a
// [session.Table], which is always updated before the kernel learns of a change. A [Keeper] stores
// the unanswered requests and the descriptors of unlinked inodes. A request that was executed but
// not answered is replayed, and gets the reply that it would have had. A request that crashes two
// daemons fails with EIO: see [Options].Crash. Requests and replies pass through locked memory if
// the process may lock memory: see [Lockable].
//
// # Limitations
//
//   - POSIX ACLs are enforced only if the mount negotiated them when it was created.
//   - File locks are handled by the kernel.
//   - File systems that are mounted inside the backing directory are not accessible, and return
//     EXDEV.
//   - An inode that was removed directly from the backing directory returns ESTALE.
//
// This package keeps no state of its own on disk.
package fs
