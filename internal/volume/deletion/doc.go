// Package deletion deletes a volume's objects from the store. A [Queue] keeps the tombstones, and a
// [Collector] garbage-collects the uploads whose tombstones are due.
//
// # Guarantees
//
//   - The collector deletes a segment's objects only if the upload has a tombstone, no marker and
//     no open file references the upload, no [Retainer] keeps it, its partition has no missing or
//     quarantined segment, and the store confirms that this mount owns the volume.
//   - A tombstone is durable before the queue lists it, and is removed only after the objects are
//     deleted or the reference to them is released. A crash therefore repeats a deletion, and never
//     loses one.
//   - Objects that belong to another volume are never deleted.
//
// # On disk
//
//	.tierfs/tombstones/{upload}  the marker of an upload that is pending deletion; empty for an orphan
//
// The grace period starts at the file's change time.
//
// # Locks
//
// Queue.mu is the only lock that outlives a call. It is a leaf: the queue does no I/O and calls no
// callback while it holds the lock, so callers may hold any lock of their own. The collector holds
// no lock when it calls the store or the [Table].
//
// No lock covers both the queue and the segment table. Safety comes from the order of the accesses:
//
//   - [Collector.Collect] reads the segment table first, which takes every file's lock, and then
//     checks that the tombstone is unchanged. A file that drops its marker restarts the grace
//     period before it releases its lock. The collector thus sees either the reference or the new
//     due time.
//   - [Queue.Remove] drops a tombstone from memory before it unlinks the file, and writers create
//     the file before they add it to memory. A tombstone that is written during its removal may stay
//     queued without a file, which repeats a deletion. It cannot stay on disk without being queued.
//   - [Queue.Load] reports a tombstone's inode before it queues the tombstone, so the segment table
//     knows the inode by the time that the collector tells it to forget the inode.
//   - The segment table calls [Queue.AddVacant] and [Queue.Incarnations] with its own lock held.
//     The collector may take a vacant incarnation early, but [Table.ForgetIncarnations] then waits
//     for that lock, and sees the partitions and the tombstones as they were at one moment.
package deletion
