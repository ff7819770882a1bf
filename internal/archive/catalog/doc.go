// Package catalog answers one question from a store alone: what is the log of this partition?
//
// Every command that recovers data uses the same answer, a [Log]: the log start offset, an ordered
// chain of segments with every usable copy of each, the [Tail], and a [Finding] for each way in
// which the answer may differ from what the cluster had. The package writes nothing to the store. A
// request that fails is an error, never an empty result.
//
// The answer is built in six steps, each in its own file:
//
//	replicas.go  which volumes have the partition, and what their manifests report
//	uploads.go   which objects exist; unnamed.go adds those that no manifest names yet
//	lineage.go   which leader epochs are the cluster's, and so which replicas have diverged
//	start.go     where the log starts
//	chain.go     which segments form the longest log from the log start; see also damaged.go
//	tail.go      which pieces of the backup continue it; tail_index.go reads the tail indexes
//
// The lineage of a log is its sequence of leader epochs. A record is on the lineage if it has the
// lineage's epoch for its offset. The history is the records that Kafka has removed and that
// backup.history keeps; removed.go and removed_log.go add them for the queries that want them.
//
// For Iggy, iggy.go takes the place of replicas.go, lineage.go and start.go.
//
// The rules:
//
//   - A partition is identified by its topic id and number. Its name only says where to look.
//   - A clone (a volume of `restore --as`, or a forked disk) has a separate lineage, and is never a
//     source for any other volume.
//   - The highest leader epoch defines the lineage. Times decide only where there are no epochs.
//   - The log start offset is the highest that any replica recorded on that lineage.
//   - All uploads of the same bytes are copies of one segment.
//   - The newest manifest of a volume decides which partitions the volume has.
//   - Keys are resolved against the prefix that the caller names, so a copied bucket works.
//
// A [Catalog] keeps a few hundred bytes per replica of a partition, and a [Log] a few hundred per
// segment. The manifests and listings of other replicas are dropped after each partition. A daemon
// must not keep the replicas of a whole cluster, so it sets [Options.Scope], or calls [Survey] or
// [ReadTopics].
package catalog
