// Package powercut tests recovery from power loss. The real daemon serves a backing directory on a
// dedicated ext4 file system, under a broker-like workload. The test simulates power cuts at many
// moments, at which unflushed writes are lost, kept or partly kept.
//
// The disk is a loop device on the only file of a small FUSE file system. A child process serves
// that file and logs every write and flush in order. At a cut, it blocks all requests while the
// test copies the workload's ledger and the store. The store represents another machine, so it
// keeps everything that it has acknowledged. Afterwards, the test builds an image for each cut from
// the disk's log. The image contains all flushed writes and a seeded random selection of the other
// 4 KiB blocks. The test mounts the image, which replays the journal, starts a new daemon with the
// copied store, and compares every file with the ledger.
//
// The following must survive:
//   - a file's contents as of its last completed fsync
//   - a creation, rename or unlink whose directory was fsynced afterwards
//   - the name of a file that was fsynced after its creation, which ext4 guarantees
//
// Later changes may or may not survive, and a file may contain zeros where its size was persisted
// before its data. A rename must still be atomic. `tierfs check --deep` may report only segments
// that the workload had not fsynced, and the store must contain no object that the disk does not
// refer to. Finally, all evictable segments are evicted and must read back unchanged.
//
// Other tests cut the power where tierfs must flush for the sake of the store or of the next mount,
// or during a restore, and check that the harness detects a false durability claim.
//
// TIERFS_SOAK=1 makes many cuts, and several images for each.
package powercut
