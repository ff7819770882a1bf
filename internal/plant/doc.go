// Package plant makes a partition's directory from a description of what the store has of it, without any segment's data. A broker that
// finds it takes it for its own.
//
// What it makes of a Kafka partition:
//
//	N.remote                                 the record of each segment, which tierfs shows as N.log with its real size
//	N.index, N.timeindex, …                  the files beside it, as the broker wrote them
//	{next}.log, .index, .timeindex           the empty active segment at the offset that follows
//	{next}.snapshot, partition.metadata,
//	leader-epoch-checkpoint                  Kafka's small files, from the description
//	.tierfs-partition                        the incarnation under which tierfs goes on to upload
//
// The directory is made whole under a hidden name, is synced, and then gets its own: a crash leaves nothing that a broker
// could see. [Sweep] removes what it leaves otherwise.
//
// A start of Kafka reads nothing of the planted segments if the recovery point of the partition is the start of its active segment, see
// [Checkpoint] and [AddRecoveryPoints], and {next}.snapshot is there. Without that file it reads the last segment once.
package plant
