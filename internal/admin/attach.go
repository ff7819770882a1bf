package admin

import (
	"context"
	"encoding/json"
)

// AttachRequest names the partitions of an attach plan that belong to one mount.
type AttachRequest struct {
	// Plan is the content of the plan file.
	Plan json.RawMessage `json:"plan"`
	// Partitions are the names of the directories to prepare. A caller that has several mounts of
	// one broker gives each partition to exactly one of them. If Partitions is nil, the mount
	// prepares all partitions that the plan assigns to it.
	Partitions []string `json:"partitions"`
}

// AttachResult reports the outcome for each partition.
type AttachResult struct {
	Node       int32               `json:"node"` // the node id of the mount's broker
	Partitions []AttachedPartition `json:"partitions"`
	// Confirmed is set if all directories are in place and the store has the mount's confirmation.
	Confirmed bool `json:"confirmed"`
}

// AttachedPartition is the outcome for one partition directory.
type AttachedPartition struct {
	Partition string `json:"partition"` // the directory's name
	// Existed is set if an earlier request with the same plan had prepared the directory.
	Existed bool `json:"existed,omitempty"`
	// Opened is set if the broker has opened the directory, which is then never discarded.
	Opened bool `json:"opened,omitempty"`
	// Refused says why the directory was not prepared or not discarded.
	Refused string `json:"refused,omitempty"`
}

// PrepareAttach asks the daemon to build its partition directories of a plan, and to confirm them
// in the store. It calls progress with the number of finished segments. A request can be repeated.
func (c *Client) PrepareAttach(ctx context.Context, request AttachRequest, progress func(Progress)) (AttachResult, error) {
	return prepareAttachRoute.call(ctx, c, request, onProgress(progress))
}

// DiscardAttach asks the daemon to withdraw its confirmation of a plan, and to remove the plan's
// directories that the broker has not opened. The result lists the plan's directories that the
// mount had.
func (c *Client) DiscardAttach(ctx context.Context, plan json.RawMessage) (AttachResult, error) {
	return discardAttachRoute.call(ctx, c, AttachRequest{Plan: plan}, func(Line) {})
}
