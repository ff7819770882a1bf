// Package loggap finds and repairs the offset gaps that lost writes leave in a Kafka log.
//
// When a mount dies with dirty pages in the kernel's write-back cache, a segment that Kafka has just
// rolled may lose its last batches while the next segment exists. Kafka's log recovery accepts such
// a gap, because compaction leaves gaps too, and a follower fetches only from its log end offset.
// The replica would rejoin the ISR without those records.
//
// [Repair] moves the segments after the gap into a subdirectory of the partition, which Kafka
// ignores. The log then ends at the gap, as it does after any other loss of unflushed data, and a
// follower fetches the rest from the leader. Repair never deletes or rewrites a file.
//
// # Which gaps are repaired
//
// Repair does nothing after a clean shutdown of Kafka. It inspects only the rolled segments that
// Kafka may not have flushed: those that extend beyond the recovery point, the log start offset and
// the cleaner's checkpoint, are not uploaded, and follow the last evicted segment. A gap after such a
// segment is
//
//   - repaired if the segment ends inside a batch, or if one of its indexes names a missing offset.
//     Kafka closes the indexes when it rolls, so they reach the disk before the records do;
//   - otherwise reported and left alone if compaction may have made it;
//   - otherwise repaired.
//
// # On disk
//
//	TOPIC-N/tierfs-gaps/FIRST-LAST[.K]/    the files that followed the missing offsets FIRST to LAST
//
// These directories are visible through the mount and belong to the owner of the partition's
// directory. They stay until the operator removes them, or Kafka deletes the replica.
package loggap
