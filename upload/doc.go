// Package upload uploads the sealed segments and the manifests of a volume to the object store.
// [Background] also starts the volume's other loops, which belong to these packages:
//
//   - [evict] decides which segments are local: it evicts, rehydrates and repairs them.
//   - [housekeep] deletes objects, and compares the store with the volume.
//   - [loop] has the gate that all loops obey, and keeps the ownership of the volume.
//
// The uploader (uploader.go) has a queue for each partition with segments to upload. A queue begins its
// uploads oldest first (attempt.go), and sends several in parallel if it has a backlog (window.go). If the
// link is the limit, the oldest are sent first (uplink.go). A Kafka segment is queued only when all its
// records are committed (committed.go).
//
// # Guarantees
//
//   - These packages decide only when an operation runs. Package volume executes each step and checks
//     every condition itself, so a bug here cannot lose a local copy.
//   - A segment's marker is committed only after each of its objects has been put and verified.
//   - A failed upload is retried indefinitely, with exponential backoff, and blocks only its own
//     partition. During an outage of the store, one upload at a time tests for recovery.
//   - The loops neither wait for the file system nor block it. They hold no lock of the volume and have
//     no unbounded queue. While nothing changes, they cost only two statfs and one check for due
//     work every few seconds.
//
// The package keeps no state on disk. Its tests run all loops together, so they also cover the three
// packages above.
package upload
