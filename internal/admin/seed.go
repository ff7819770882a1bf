package admin

import (
	"context"
)

// SeedRequest selects the partitions that a broker is about to receive.
type SeedRequest struct {
	Partitions []string `json:"partitions"` // directory names
	// Topic is an alternative to Partitions: patterns, separated by NUL, for the topics of the
	// shared partitions in the store.
	Topic string `json:"topic,omitempty"`
	// Number restricts Topic to one partition of each topic; nil selects all partitions.
	Number *uint32 `json:"number,omitempty"`
	// Limit is the maximum number of partitions that Topic may match and the broker does not have
	// yet; 0 selects the default.
	Limit uint32 `json:"limit,omitempty"`
	// TopicIDs maps topic names to Kafka topic ids, for names that have several ids in the store.
	TopicIDs map[string]string `json:"topic_ids,omitempty"`
	DryRun   bool              `json:"dry_run,omitempty"` // only report the plan
}

// SeedResult reports the outcome for each partition.
type SeedResult struct {
	Partitions []SeededPartition `json:"partitions"`
	// Present are the partitions that match the request's Topic and that the broker has already.
	Present []string `json:"present,omitempty"`
}

// SeededPartition is the outcome for one requested partition.
type SeededPartition struct {
	Partition string `json:"partition"`
	Volume    string `json:"volume,omitempty"` // the source volumes, comma-separated
	Segments  int64  `json:"segments"`
	Bytes     int64  `json:"bytes"`
	Next      uint64 `json:"next"`              // the offset from which the broker copies the rest
	Refused   string `json:"refused,omitempty"` // why the partition was not seeded
	Notes     string `json:"notes,omitempty"`   // missing or repaired data, one line each
}

// Seed asks the daemon to seed replicas, and calls progress with the number of seeded segments.
func (c *Client) Seed(ctx context.Context, request SeedRequest, progress func(Progress)) (SeedResult, error) {
	return seedRoute.call(ctx, c, request, onProgress(progress))
}
