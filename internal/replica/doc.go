// Package replica seeds a broker with partitions of other brokers, without their data: from the
// objects that the volumes share.
//
// A broker and its cluster treat a seeded partition like any other log, so the package guarantees:
//
//   - The log begins no later than the log start offset. Kafka does not compare the beginnings of
//     logs: a replica that begins later joins the ISR, and as leader makes the others delete their past.
//   - The log has no gap. The broker copies what follows from the partition's leader.
//   - The records are those of the running replicas: of the current topic, and never of a clone.
//   - No volume deletes the objects while this one needs them.
package replica
