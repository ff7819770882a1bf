// Package manifest builds the manifests of a volume and its partitions from snapshots of the
// segment table and from the broker's small files. A recovery needs them when the disk is lost.
// Package upload decides when to store them, and package bucket defines their format.
//
// [LogFiles] and [Builder.Identity] read those files for the whole volume, and hide their damage.
//
// # Lock order
//
// The package has no lock. A [Builder] reads files and takes the locks of segments through
// [Snapshot.Segments], so its caller must hold none. The segment table's lock guards each [Stored].
package manifest
