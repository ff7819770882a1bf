// Package gc removes from a store what a volume has left there: a decommissioned broker, a clone,
// or an earlier disk whose name another volume has taken. It can also remove all volumes of a lost
// cluster with one plan, which waits only as long as that of one volume.
//
// [List] shows the volumes. [Prepare] only reads, and returns a [Plan] that says what would be
// deleted and which records exist nowhere else. [Plan.Run] deletes exactly that. The caller asks the
// operator in between.
//
// The rules:
//
//   - A volume that is in use is refused, and a run stops as soon as a mount claims the volume. Both
//     apply to a whole cluster if they apply to one of its volumes.
//   - An upload that another volume's manifest names is kept. So is a backup that has the only copy
//     of records of another volume's partition.
//   - The recovery points of a cluster are deleted with its last volume.
//   - While a cluster is being deleted, the store has its [bucket.ClusterRemovalKey], so that a drill
//     does not report the missing records.
//   - A cluster is refused if the store suggests that a new cluster has the same id.
//   - Objects that tierfs did not write are left alone, and are no evidence that a volume is in use.
//     An object of a later version of tierfs stops the removal.
//   - Outside the prefixes that the caller names, only the volume's own references and member
//     objects are deleted. So the original of a copied bucket is never changed.
//   - The objects that show that there was a volume are deleted last, so that an interrupted run
//     can be repeated.
package gc
