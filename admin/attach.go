package admin

import (
	"context"
	"encoding/json"
	"net/http"
)

// attacher is a [Daemon] that can prepare the partition directories of an attach plan.
type attacher interface {
	// PrepareAttach returns when it has finished or ctx ends. It calls progress with segment
	// counts, from one goroutine at a time.
	PrepareAttach(ctx context.Context, what AttachRequest, progress func(Progress)) (AttachResult, error)
	DiscardAttach(ctx context.Context, what AttachRequest) (AttachResult, error)
}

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

// attach returns the handler of a request that responds with lines for the progress, and a line for
// the result.
func (s *Server) attach(discard bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var what AttachRequest
		d, ok := daemonFor[attacher](s, w, r, &what, "attaching topics")
		if !ok {
			return
		}
		line := stream(w)
		var result AttachResult
		var err error
		if discard {
			result, err = d.DiscardAttach(r.Context(), what)
		} else {
			result, err = d.PrepareAttach(r.Context(), what, func(p Progress) { line(Line{Progress: &p}) })
		}
		end(line, Line{Attached: &result}, err)
	}
}

// PrepareAttach asks the daemon to build its partition directories of a plan, and to confirm them
// in the store. It calls progress with the number of finished segments. A request can be repeated.
func (c *Client) PrepareAttach(ctx context.Context, request AttachRequest, progress func(Progress)) (AttachResult, error) {
	return c.attach(ctx, "/attach/prepare", request, progress)
}

// DiscardAttach asks the daemon to withdraw its confirmation of a plan, and to remove the plan's
// directories that the broker has not opened. The result lists the plan's directories that the
// mount had.
func (c *Client) DiscardAttach(ctx context.Context, plan json.RawMessage) (AttachResult, error) {
	return c.attach(ctx, "/attach/discard", AttachRequest{Plan: plan}, func(Progress) {})
}

func (c *Client) attach(ctx context.Context, path string, request AttachRequest, progress func(Progress)) (AttachResult, error) {
	last, err := c.stream(ctx, path, request, onProgress(progress))
	if err != nil {
		return AttachResult{}, err
	}
	return *last.Attached, nil
}
