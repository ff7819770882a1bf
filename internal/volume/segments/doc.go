// Package segments tracks where the data of each segment is: on the local disk, in the store, or both.
// No other package decides that. It keeps the in-memory catalog of a volume's segments, runs the
// durable steps that change a segment's [State], and selects the [Source] of every READ.
//
// A [Volume] is one log directory. It has a [Partition] for each directory with segments, and a
// [File] for each inode that the kernel or the catalog uses. A marker ([marker.Record]) identifies
// the object that has a segment's data.
//
// # Guarantees
//
//   - A local copy is removed only after a verified object with exactly the same bytes exists, and
//     a durable marker refers to that object.
//   - A key is never reused. Before a segment's data changes, its marker durably becomes a
//     tombstone. Crash recovery removes a tombstone only if a remote segment still has a valid
//     marker for the upload. In that case the data never changed, and the object is its only copy.
//   - A read of a remote segment returns exactly the segment's bytes, or fails.
//   - No lock of a file or of the catalog is held across a store request, the checksumming of a
//     file, or a flush of segment data.
//   - A crash between any two steps leaves a state that [Open] finishes or undoes.
//
// # Files on disk
//
// Package internal/format/backing defines the names and formats on a volume's disk and in its store, and
// package internal/base/reserve defines the files that reserve disk space. This package adds:
//
//	.tierfs/unlinked/{upload}  a hard link to a segment that is open but unlinked, unless its inode
//	                           is the tombstone; kept for a takeover, removed at the last close
//
// # Locks
//
// Locks are taken in this order:
//
//  1. the semaphore that serializes the checks of [ownership.Manager], held across store requests
//  2. [backing.Registry.Lock]
//  3. the locks of two files, in the order of their handles
//  4. the lock of a directory's listings, or the seeder's lock
//  5. the catalog lock, Volume.mu
//  6. the leaves that guard the registry's entries, the ownership state, the watches, the start
//     files and the repair queue
//
// Resolving a name takes no lock. [Volume.Ping] takes every lock that is not held across I/O.
//
// The locks of the deletion queue and of unlinkedFiles are leaves, and may be taken under any of
// these. Package internal/volume/deletion explains why no lock covers both the queue and the catalog.
package segments
