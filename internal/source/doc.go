// Package source knows how a volume lies on its disk and in its store: the names that tierfs
// gives files beside a broker's, the small files of .tierfs, and the keys of objects. Every
// other package that reads or writes these does it through this one.
//
// It works on a source directory by descriptor, below any mount, and needs no running volume.
// What it writes survives a crash, as package durable says.
//
// # On disk
//
// In the root of the source:
//
//	.tierfs/lock                      held (flock) by the one process that serves the volume
//	.tierfs/volume                    JSON: [Identity]; written once, never replaced: its inode is part of the instance
//	.tierfs/epoch                     JSON: [Epoch]
//	.tierfs/root                      JSON: [RootAttr]
//	.tierfs/tiering-off               empty: see [TieringOffFile]
//	.tierfs/partitions/{incarnation}  JSON: [Registration]
//	.tierfs/intents/{upload}          record: an upload that has begun
//	.tierfs/tombstones/{upload}       record: an object that goes after the grace
//
// where {upload} is {incarnation}-{start:020}-{upload id}. There are more directories, which hold room,
// cached chunks, and names for a successor.
//
// Where no segment is evicted an unmount leaves the source to its broker, and .tierfs is a file
// with all of these that count, beside .tierfs-volume, which is the identity's inode: see
// [Leave]. Until then a directory {20 digits}.RUN-tierfs-mount-FIRST… stands in the root,
// for brokers and people who look at the source while nothing is mounted: see [Guard].
//
// In a partition's directory:
//
//	.tierfs-partition                 JSON: [PartitionState]
//	N.log                             a local segment
//	N.uploaded                        record beside N.log: the object of exactly these bytes exists;
//	                                  its times are N.log's while a step may move those
//	N.remote                          the segment's own inode, emptied; its content is the record
//
// Records are those of package marker. For a name that is not a segment's own
// (N.log.deleted, or a hard link), ".uploaded" and ".remote" are appended to the
// whole name.
//
// # In the store
//
//	{prefix}/{volume}/owner                    JSON: [Owner], who may upload and delete
//	{prefix}/{volume}/.tierfs/alive-{epoch}    JSON: [Sign], written anew while the owner lives
//	{prefix}/{volume}/{path}/{incarnation}/{start:020}-{upload id}{suffix}
//
// where the volume goes by its name, path is that of the partition when its incarnation was made, and
// the suffix is ".log" for the segment and ".side" for all files beside it. The first release gave each of them an object with its
// own suffix.
//
// Objects that several volumes share lie elsewhere: see package share.
// Package remote knows the content of the objects of segments.
package source
