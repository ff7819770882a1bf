// Package realign implements `tierfs realign`. It finds the followers whose segment boundaries differ
// from their leader's, and has Kafka remove and add each one, so that its mount seeds it.
//
// The leader's replica is always kept: a fetch ends where the leader's segment ends, so only its
// boundaries are stable, and producers need no election. For the replicas [1 2 3] with the leader 2,
// the diverged follower 3 and the spare broker 4, the assignments are
//
//	[2 1 3 4]  [2 1 4]  [2 1 4 3]  [1 2 3]
//
// The leader comes first meanwhile, so that Kafka's leader rebalancing does not move it.
//
// The package guarantees:
//
//   - All rules of the preview are checked again before each removal of an original replica.
//   - An intent with the original replicas is in the store while a partition may have others. After an
//     interruption or a failure, the partition first gets those back, and is then planned again.
//   - A partition counts as realigned only after the manifests have shown equal boundaries for every
//     segment that they knew to be sealed when the new replica was in sync.
//   - A spare replica that is in sync stays until all original ones are in sync.
//   - An assignment that the intent does not explain is not overwritten. Kafka has no conditional
//     reassignment, so one that arrives between the check and the request is the exception.
//   - Only the holder of the cluster's lease removes replicas.
package realign
