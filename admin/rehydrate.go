package admin

import (
	"context"
	"errors"
	"net/http"
)

// Rehydrater is a [Daemon] that can make remote segments local files again.
type Rehydrater interface {
	// Rehydrate returns when that is done or ctx ends; the result then says how far it came. progress is called by one
	// goroutine at a time.
	Rehydrate(ctx context.Context, what RehydrateRequest, progress func(Progress)) (RehydrateResult, error)
}

// RehydrateRequest says what is to come back.
type RehydrateRequest struct {
	Topic     string `json:"topic"`     // pattern; "" = every topic
	Off       bool   `json:"off"`       // end tiering for these topics, and delete their objects
	Bandwidth int64  `json:"bandwidth"` // bytes per second; 0 = no limit
}

// RehydrateResult is what came back.
type RehydrateResult struct {
	Segments int64 `json:"segments"`
	Bytes    int64 `json:"bytes"`
	// With Off: partitions that are not tiered any more, and segments whose objects are deleted after the grace.
	Partitions int64    `json:"partitions"`
	Deleted    int64    `json:"deleted"`
	Stayed     []Stayed `json:"stayed"` // still in the store only
	// AllTopics: tiering has ended for the whole volume, future topics included.
	AllTopics bool `json:"all_topics,omitempty"`
}

// rehydrate answers with lines for the progress, and one for the result.
func (s *Server) rehydrate(w http.ResponseWriter, r *http.Request) {
	var what RehydrateRequest
	if !decode(w, r, &what) {
		return
	}
	d, ok := s.o.Daemon.(Rehydrater)
	if !ok {
		writeError(w, errors.New("this daemon does not support rehydration"))
		return
	}
	line := stream(w)
	result, err := d.Rehydrate(r.Context(), what, func(p Progress) { line(Line{Progress: &p}) })
	end(line, Line{Rehydrated: &result}, err)
}

// Rehydrate asks for remote segments to be made local files, and calls progress with the bytes that have come.
func (c *Client) Rehydrate(ctx context.Context, what RehydrateRequest, progress func(Progress)) (RehydrateResult, error) {
	last, err := c.stream(ctx, "/rehydrate", what, onProgress(progress))
	if err != nil {
		return RehydrateResult{}, err
	}
	return *last.Rehydrated, nil
}
