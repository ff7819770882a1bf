// Package replicaseed seeds a broker with replicas of other brokers' partitions. It copies no segment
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
//
// # Automatic seeding
//
// `tierfs seed` uses a [Finder] directly. The [Seeder] seeds a new replica while Kafka creates its
// directory, whichever tool started the move. The broker waits in its first request inside the new
// directory. Meanwhile the Seeder asks Kafka about the partition, prepares a directory, and replaces
// the empty one. It guarantees:
//
//   - The topic id comes from a response that Kafka gives during the wait, so a recreated topic
//     never gets its predecessor's records. Only the decision not to seed is cached.
//   - A partition is seeded only if another broker leads it, and this broker is a replica outside
//     the ISR. A new topic costs no request to the store.
//   - The waits for Kafka and the store total at most [Options.Timeout] per minute. A fenced broker
//     serves no clients, and may wait longer.
//   - After any doubt or error the directory stays empty, and Kafka copies the log.
//   - A preparation that the broker does not use releases its references.
//
// The package keeps nothing of its own on disk.
//
// # Lock order
//
// Seeder.mu is held during a wait, and comes before all locks of the volume. No other request of the
// broker takes it. The locks of the tally and of the catch-up list are leaves.
package replicaseed
