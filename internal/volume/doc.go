// Package volume tracks where the data of each segment is: on the local disk, in the store, or
// both. No other package decides that. It keeps the in-memory segment table of a volume, runs the
// durable steps that change a segment's [State], and selects the [ReadLocation] of every READ.
//
// # Parts
//
// A [Volume] is one log directory. It only holds its parts, which [Open] connects. The main ones
// are:
//
//   - [Table] has a [Partition] for each directory with segments, and a [File] for each inode that
//     the kernel or a partition uses. A marker ([marker.Marker]) identifies the object that has a
//     segment's data.
//   - [Namespace] runs the broker's lookups, renames and unlinks.
//   - [Scanner] builds the table from the disk, and recovers from a crash.
//   - [Transfers] uploads, evicts and rehydrates segments.
//
// They are in one package because they share File.mu and the crash invariants. The parts that need
// neither are in the packages below it, such as payload, reader, sweep and history. Those do not
// import this package, and call it only through the small interfaces in their options.
//
// # Guarantees
//
//   - A local copy is removed only after a verified object with exactly the same bytes exists, and
//     a durable marker refers to that object.
//   - An object stays unless the broker has ended its records (ending.go). Any other change of an
//     uploaded segment is [Damage], and the segment keeps its marker.
//   - A key is never reused. Before the broker truncates a segment, its marker durably becomes a
//     tombstone. Crash recovery removes a tombstone only if a remote segment still has a valid
//     marker for the upload. In that case the data never changed, and the object is its only copy.
//   - A read of a remote segment returns exactly the segment's bytes, or fails.
//   - No lock of a file or of the segment table is held across a store request, the checksumming of
//     a file, or a flush of segment data.
//   - A crash between any two steps leaves a state that [Open] finishes or undoes.
//
// # Files on disk
//
// Package backing defines the names and formats on a volume's disk, package bucket those in its
// store, and package reserve the files that reserve disk space. This package adds:
//
//	.tierfs/unlinked/{upload}  a hard link to a segment that is open but unlinked, unless its inode
//	                           is the tombstone; kept for a takeover, removed at the last close
//
// # Lock order
//
//  1. the semaphore that serializes the checks of [ownership.Manager], held across store requests
//  2. [backing.Registry.Lock]
//  3. the locks of two files, File.mu, in the order of their handles
//  4. the lock of a directory's listings in [disk.Disk], or the lock of [seed.Tracker]
//  5. the segment table's lock, Table.mu
//  6. the leaves that guard the registry's entries, the ownership state, the watches, the start
//     files, the repair queue, the suspects and the renewed references
//
// Resolving a name takes no lock. [Volume.Ping] takes every lock that is not held across I/O.
//
// The locks of the deletion queue and of unlinkedFiles are leaves, and may be taken under any of
// these. Package deletion explains why no lock covers both the queue and the segment table.
package volume
