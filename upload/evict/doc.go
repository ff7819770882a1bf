// Package evict decides which segments of a volume are local. Package volume checks whether each
// eviction is safe. The package sees the upload queues only through [Uploads].
//
//   - [Evictor.Run] evicts by age and by size (retention.go), and when the disk fills up (pressure.go).
//     It begins with the oldest segment of a partition.
//   - [Evictor.EvictNow] evicts on request, and waits for the uploads that this needs (request.go).
//   - [Evictor.Rehydrate] downloads remote segments, which retention then keeps for a day.
//     [Evictor.KeepBrokerReadsLocal] downloads what the broker itself reads.
//   - [Evictor.WatchDamage] repairs a damaged segment by evicting it.
//   - [Evictor.Survey] reports where the segments are, and why they stay local (explain.go).
package evict
