// Package catalog answers one question from a store alone: what is the log of this partition?
//
// Every command that recovers data uses the same answer, a [Log]: the log start offset, an ordered
// chain of segments with every usable copy of each, the [Tail], and a [Finding] for each way in
// which the answer may differ from what the cluster had. The package writes nothing to the store. A
// request that fails is an error, never an empty result.
//
// A caller asks with one of the named queries, which [Query] compares: for a restore, an attach, a read,
// the seeding of a replica, or a check.
//
// A Log is only read. A [Reader] reads its objects, and keeps what that reveals.
//
// [buildKafkaLog] computes the answer in stages. Each adds findings, and returns a value that the later
// ones only read. The exception is the inventory, whose segments and uploads the last two stages take over.
//
//	Stage           File           Result      Question
//	selectReplicas  replicas.go    replicaSet  Which volumes have the partition, and what do they report?
//	readHistory     history.go     sources     What has Kafka removed that backup.history keeps?
//	planSeek        seek.go        seekPlan    Which uploads need no listing?
//	takeInventory   inventory.go   inventory   Which segments exist, in which copies and leader epochs?
//	decideLineage   lineage.go     lineage     Which leader epochs are the cluster's?
//	decideStart     start.go       logStart    Where does the log start?
//	buildChain      chain.go       builtChain  Which segments and pieces form the longest log from there?
//	findOwnObjects  references.go  OwnObjects  Which objects has the query's volume, and does it need them?
//
// The lineage of a log is its sequence of leader epochs. A record is on the lineage if it has the
// lineage's epoch for its offset.
//
// [buildIggyLog] has other stages for the replicas, the lineage and the start.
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
