// Package tier is the sole owner of the answer to one question: where are a
// segment's bytes? It keeps the catalog of a volume's segments, takes each of
// them through its durable steps, and gives every READ its source.
//
// # What it promises
//
//   - No local copy goes before a verified object of exactly these bytes exists
//     and a durable record names it.
//   - A key is used once. Whatever changes a segment's bytes first turns the
//     record of its object into a tombstone, durably. A start takes one back only
//     below the valid marker of a remote segment: nothing was changed then, and the
//     object is the only copy.
//   - A read of a remote segment gives exactly the segment's bytes, or fails.
//   - No lock is held across the store, a checksum of a file, or a flush of data.
//   - A crash between any two steps leaves a state that [Open] finishes or undoes.
//
// # On disk
//
// Package internal/source has the names and forms of what lies on a volume's disk and in its
// store, and internal/reserve those of the room that is kept. Beside them there is
//
//	.tierfs/unlinked/{upload}  the inode of a segment that lost its names while it was open, if no
//	                           tombstone is that; for a successor, gone with the last handle
//
// # Locks
//
// Locks are taken in this order:
//
//  1. the semaphore that serializes the checks of [ownership.Manager], held across store requests
//  2. [source.Registry.Lock]
//  3. the locks of two files, in the order of their handles
//  4. the lock of a directory's listings, or the seeder's lock
//  5. the catalog lock, Volume.mu
//  6. the leaves that guard the registry's entries, the ownership state, the watches, the start
//     files and the repair queue
//
// Lookups take no lock. [Volume.Ping] takes every lock that is not held across I/O.
//
// The locks of the deletion queue and of unlinkedFiles are leaves, and may be taken under any of
// these. Package internal/deletion explains why no lock covers both the queue and the catalog.
package tier
