package status

import "time"

// Seeding counts the new replicas of existing partitions since the daemon started.
type Seeding struct {
	Seeded int64 `json:"seeded"`
	// Copied counts the replicas that Kafka had to copy, by reason.
	Copied map[string]int64 `json:"copied"`
	// Copies are the last 100 of those, oldest first.
	Copies []CopiedReplica `json:"copies,omitempty"`
	// LastFailure is the last copy after a timeout, an error or a failed request to Kafka, or nil.
	LastFailure *CopiedReplica `json:"last_failure,omitempty"`
	// SuggestedBootstrap is a value for kafka.bootstrap_servers that also names other brokers. It is
	// empty unless the setting leads only to this broker, and the cluster has others.
	SuggestedBootstrap string `json:"suggested_bootstrap,omitempty"`
}

// CopiedReplica is a new replica that was not seeded.
type CopiedReplica struct {
	Partition string    `json:"partition"`
	Time      time.Time `json:"time"`
	// Reason is "not_stored", "kept_local", "compacted", "no_leader", "kafka", "timeout", "restart"
	// or "error". Detail explains it.
	Reason string `json:"reason"`
	Detail string `json:"detail"`
}
