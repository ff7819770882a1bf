// Package upload runs the background work of a volume. It uploads sealed segments to the object
// store, evicts local copies that local retention no longer keeps, and deletes the objects of
// deleted segments.
//
// The three main loops share only the volume:
//
//   - The uploader (uploader.go) has a queue for each partition with segments to upload. A queue
//     begins its uploads oldest first (attempt.go), and sends several in parallel if it has a
//     backlog (window.go). If the link is the limit, the oldest are sent first (uplink.go). A Kafka
//     segment is queued only when all its records are committed (committed.go).
//   - The evictor (evictor.go) evicts segments by age, by size, and when the disk fills up. It
//     begins with the oldest segment of a partition.
//   - The garbage collector (gc.go) deletes objects whose tombstones are past their grace period.
//
// # Guarantees
//
//   - This package decides only when an operation runs. Package volume executes each step and checks
//     every condition itself, so a bug here cannot lose a local copy.
//   - A segment's marker is committed only after each of its objects has been put and verified.
//   - A failed upload is retried indefinitely, with exponential backoff, and blocks only its own
//     partition. During an outage of the store, one upload at a time tests for recovery.
//   - Nothing is put, evicted or deleted before the store has confirmed that this mount owns the
//     volume, or after the store has shown that it does not.
//   - The loops neither wait for the file system nor block it. They hold no lock of tier and have
//     no unbounded queue. While nothing changes, they cost only two statfs and one check for due
//     work every few seconds.
//
// The package keeps no state on disk.
package upload
