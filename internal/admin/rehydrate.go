package admin

import (
	"context"
)

// RehydrateRequest selects the segments to rehydrate.
type RehydrateRequest struct {
	Topic     string `json:"topic"`     // patterns, separated by NUL; "" = every topic
	Off       bool   `json:"off"`       // turn off tiering for these topics, and delete their objects
	Bandwidth int64  `json:"bandwidth"` // bytes per second; 0 = no limit
	// Resumed is set if a takeover has interrupted the same request.
	Resumed bool `json:"resumed,omitempty"`
}

// RehydrateResult counts the rehydrated segments.
type RehydrateResult struct {
	Segments int64 `json:"segments"`
	Bytes    int64 `json:"bytes"`
	// With Off, Partitions counts the partitions that are no longer tiered, and Deleted the
	// segments whose objects will be deleted after the grace period.
	Partitions int64    `json:"partitions"`
	Deleted    int64    `json:"deleted"`
	Stayed     []Stayed `json:"stayed"` // segments that are still remote
	// AllTopics is set if tiering is now off for the whole volume, including future topics.
	AllTopics bool `json:"all_topics,omitempty"`
}

// Rehydrate asks the daemon to turn remote segments into local files, and calls progress with the
// number of downloaded bytes.
func (c *Client) Rehydrate(ctx context.Context, request RehydrateRequest, progress func(Progress)) (RehydrateResult, error) {
	return rehydrateRoute.call(ctx, c, request, onProgress(progress))
}
