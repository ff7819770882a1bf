// Package housekeep has the periodic work of a volume on the store, other than uploads and evictions.
// The broker never waits for it.
//
//   - The [Collector] deletes the objects whose tombstones are past their grace period.
//   - [Housekeeper.CompareStore] deletes orphans, and finds missing objects.
//   - [Housekeeper.KeepDeleted] maintains the manifests of what the broker has removed.
//   - [Housekeeper.Announce] publishes the volume's partitions to its sharing group.
//   - [Housekeeper.ObserveSharing] and [Housekeeper.ObserveVolumes] only read, for the status.
package housekeep
