// Package seed builds a partition directory from a description of the partition's uploaded
// segments, without downloading them. A broker treats the directory as its own.
//
// For a Kafka partition, the directory contains:
//
//	N.remote                        each segment's marker, shown as N.log with its real size
//	N.index, N.timeindex, …         the sidecar files, as the broker wrote them
//	{next}.log, .index, .timeindex  the empty active segment at the next offset
//	{next}.snapshot,
//	partition.metadata,
//	leader-epoch-checkpoint         Kafka's small files, from the description
//	.tierfs-partition               the incarnation for future uploads
//
// The directory is built under a hidden name, synced and then renamed, so a crash leaves nothing
// that a broker could see. [RemovePartial] removes the hidden leftovers.
//
// At startup, Kafka reads none of the seeded segments if the partition's recovery point is the base
// offset of its active segment (see [Checkpoint] and [AddRecoveryPoints]) and {next}.snapshot
// exists. Without that file, Kafka reads the last segment once.
//
// # Seeding an open volume
//
// [Partition] only writes files. A [Seeder] adds such a directory to a volume whose broker is
// running: it takes [References] on the objects, builds the directory in [StagingDir], and adds it
// to the segment table. The [Tracker] then moves the directory into the root, and rolls it back if
// a broker starts before it was opened.
//
// [Seeder.Build] derives the description from a log of the catalog, and replaces unusable copies.
// Replicas, attached topics and restored volumes all get their directories from it.
//
// For automatic seeding, a directory stays hidden as a [Prepared] until the broker has created an
// empty one of its name, and then replaces that.
//
// # Lock order
//
// The Tracker's lock comes after the locks of files, and before the segment table's. It is held
// across disk I/O. The other locks of this package are leaves.
package seed
