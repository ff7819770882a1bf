// Package replica seeds a broker with replicas of other brokers' partitions. It copies no segment
// data: the new replicas refer to the objects that the volumes share.
//
// A broker and its cluster treat a seeded partition like any other log, so the package guarantees:
//
//   - The log begins no later than the log start offset. Kafka does not compare the beginnings of
//     logs, so a replica that begins later joins the ISR, and as leader makes the other replicas
//     delete their older records.
//   - The log has no gap. The broker fetches the subsequent records from the partition's leader.
//   - The records are those of the running replicas. They belong to the current topic, and never
//     come from a clone.
//   - No volume deletes the objects while this volume needs them.
package seeder
