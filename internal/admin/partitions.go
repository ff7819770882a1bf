package admin

import (
	"context"
)

// TopicPartition is a partition with the name of its topic: one line of `tierfs ls` on a mount.
type TopicPartition struct {
	Topic string `json:"topic"`
	Partition
}

// PartitionList is the response to GET /partitions on the control socket.
type PartitionList struct {
	Partitions []TopicPartition `json:"partitions"`
	// Unread counts the directories that a starting daemon has not scanned yet. Their partitions
	// are missing from the list.
	Unread int64 `json:"unread,omitempty"`
}

// Partitions lists all partitions of the mount.
func (c *Client) Partitions(ctx context.Context) (PartitionList, error) {
	return partitionsRoute.call(ctx, c, "")
}
