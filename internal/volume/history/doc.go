// Package history keeps the uploads of a deleted Kafka topic for backup.keep_deleted, and those
// of the segments that Kafka removes from an existing one for backup.history.
//
// Kafka removes a replica by renaming its directory to TOPIC-N.UUID-delete, and unlinks the files a
// minute later. Just before that rename, the volume describes the replica in a
// [bucket.FinalManifest]. The [Keeper] persists the manifest, uploads it, and retains the uploads
// that it names (see [deletion.Retainer]). The broker's unlinks turn the markers into tombstones as
// always. The tombstones protect the objects from the volume's orphan sweep, and the unreleased
// references protect shared objects from all other volumes.
//
// An operator's rm renames nothing. The volume then describes the replica before its first file is
// removed, in a manifest with [bucket.FinalManifest.Manual]. If the directory was unmounted, the
// stored manifests are that description. In all cases it is a [Loss], for [Keeper.Keep].
//
// A volume cannot tell from the rename whether the topic was deleted or the replica has moved. It
// therefore looks into the catalog later, and releases the uploads of a replica that has moved once
// the remaining replicas have uploaded the same offsets.
//
// The history consists of final manifests too; see [bucket.History]. A partition has one for the
// segments that retention has removed, and one for each kept version of its compacted log.
//
// # Guarantees
//
//   - A final manifest is on the local disk before the rename, so no crash loses it. A manifest
//     whose rename never happened is harmless: the volume still lists the partition, so the catalog
//     does not take it for deleted.
//   - A final manifest is in the store before a manifest or a tail index that omits its replica; see
//     [Keeper.Unstored].
//   - A history manifest is on the local disk before the broker unlinks a segment that it names.
//   - An upload is released only after the store's copy of the manifest has stopped naming it.
//   - Every released upload has a marker or a tombstone, also if the manifest comes from a disk
//     that was lost. The collector thus deletes it by the ordinary protocol.
//
// # Locks
//
// Keeper.mu is a leaf, and is never held across I/O. Keeper.flushing is held across a write to the
// local disk, and the caller may hold the lock of a file.
package history
