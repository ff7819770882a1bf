package admin

import (
	"context"
	"net/http"
)

// Rehydrater is a [Daemon] that can make remote segments local files again.
type Rehydrater interface {
	// Rehydrate returns when it has finished or ctx ends, with a result that describes the
	// completed work. It calls progress from one goroutine at a time.
	Rehydrate(ctx context.Context, what RehydrateRequest, progress func(Progress)) (RehydrateResult, error)
}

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

// rehydrate responds with lines for the progress, and a line for the result.
func (s *Server) rehydrate(w http.ResponseWriter, r *http.Request) {
	var what RehydrateRequest
	d, ok := daemonFor[Rehydrater](s, w, r, &what, "rehydration")
	if !ok {
		return
	}
	line := stream(w)
	result, err := d.Rehydrate(r.Context(), what, func(p Progress) { line(Line{Progress: &p}) })
	end(line, Line{Rehydrated: &result}, err)
}

// Rehydrate asks the daemon to turn remote segments into local files, and calls progress with the
// number of downloaded bytes.
func (c *Client) Rehydrate(ctx context.Context, request RehydrateRequest, progress func(Progress)) (RehydrateResult, error) {
	last, err := c.stream(ctx, "/rehydrate", request, onProgress(progress))
	if err != nil {
		return RehydrateResult{}, err
	}
	return *last.Rehydrated, nil
}
