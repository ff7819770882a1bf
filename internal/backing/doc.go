// Package backing defines the layout of a volume on disk: the names of the files that tierfs keeps
// next to a broker's files, and the state files in .tierfs. All other packages use this package to
// read or write them. Package bucket defines what the volume has in the store.
//
// The package accesses the backing directory through descriptors, bypassing any mount, and does not
// need a running volume. A parameter named root is a descriptor of the backing directory. Writes
// survive a crash, as described in package durable.
//
// The root of the backing directory contains:
//
//	.tierfs/lock                      locked (flock) by the process that serves the volume
//	.tierfs/volume                    JSON: [Identity]
//	.tierfs/format                    JSON: the format version
//	.tierfs/attaches/{plan}           empty; see [AttachesDir]
//	.tierfs/epoch                     JSON: [Epoch]
//	.tierfs/root                      JSON: [RootAttr]
//	.tierfs/tiering-off               empty; see [TieringOffFile]
//	.tierfs/tails                     empty; see [TailsFile]
//	.tierfs/backlog                   JSON: [Backlog]
//	.tierfs/unmounted                 JSON: [CleanUnmount]
//	.tierfs/replication               JSON: [Replication]
//	.tierfs/partitions/{incarnation}  JSON: [bucket.Registration]
//	.tierfs/intents/{upload}          marker of an upload that has begun
//	.tierfs/tombstones/{upload}       marker of an upload that is pending deletion
//	.tierfs/deleted/{id}              a [bucket.FinalManifest], encoded as in the store
//	.tierfs/history/{id}              the same, for one with a [bucket.History]
//
// where {upload} is {incarnation}-{base offset:020}-{upload id}; see [UploadFile]. Further
// directories contain the disk reserve, cached chunks, and file names that a takeover needs.
//
// The inode of .tierfs/volume identifies the disk, so [RaiseFormat] changes that file in place. A
// fork, which gives the volume a new identity, replaces the file with [ReplaceIdentity].
//
// If no segment is evicted, an unmount hands the backing directory back to the broker. The
// persistent state is then packed into a regular file named .tierfs, and the identity's inode is
// kept as .tierfs-volume; see [HandBack]. Until then the root contains a directory named {20
// digits}.RUN-tierfs-mount-FIRST…, which stops brokers and warns operators while nothing is
// mounted; see [Guard].
//
// A partition directory contains:
//
//	.tierfs-partition  JSON: [PartitionState]
//	N.log              a local segment
//	N.uploaded         marker: an object with exactly the bytes of N.log exists;
//	                   it preserves N.log's timestamps while a step may change them
//	N.remote           the inode of an evicted segment, which contains only the marker
//
// Package marker defines the format of markers. If a segment has a name other than N.log, such as
// N.log.deleted or a hard link, ".uploaded" and ".remote" are appended to the whole name.
package backing
