package retention

import "time"

// Policy is a topic's cleanup policy as Kafka reports it.
type Policy uint8

// These are the cleanup policies.
const (
	// PolicyUnknown means that there is no recent report. The files of the log cleaner then decide.
	PolicyUnknown Policy = iota
	// PolicyDelete means that the topic is not compacted.
	PolicyDelete
	// PolicyCompact means that the topic's cleanup.policy includes compact.
	PolicyCompact
)

// Compaction says whether a topic is compacted, and how far it is tiered in that case. With the
// zero value, a partition is neither uploaded nor evicted once the log cleaner has worked on it.
type Compaction struct {
	Upload bool // a compacted partition is uploaded
	Evict  bool // a compacted partition is also evicted; implies Upload
	// EvictIfFull allows both as a last resort, for a partition that had remote segments. Evict
	// implies it.
	EvictIfFull bool

	Policy Policy
	// Reported is when Kafka reported Policy. Later work of the log cleaner overrides PolicyDelete.
	Reported time.Time
}
