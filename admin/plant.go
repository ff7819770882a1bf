package admin

import (
	"context"
	"errors"
	"net/http"
)

// Planter is a [Daemon] that can make partitions of other brokers replicas of its own.
type Planter interface {
	// Plant returns when that is done or ctx ends. progress counts segments, and is called by one goroutine at a time.
	Plant(ctx context.Context, what PlantRequest, progress func(Progress)) (PlantResult, error)
}

// PlantRequest says which partitions a broker is about to get.
type PlantRequest struct {
	Partitions []string `json:"partitions"` // names of their directories
	// Topic stands in place of Partitions: a pattern for the topics of the partitions that are shared in the store.
	Topic string `json:"topic,omitempty"`
	// Number narrows Topic to one partition of each topic; nil: all.
	Number *uint32 `json:"number,omitempty"`
	// Limit is how many partitions Topic may match that the broker does not have; 0: the default.
	Limit uint32 `json:"limit,omitempty"`
	// TopicIDs are Kafka's ids of topics, by their names, where the store has several.
	TopicIDs map[string]string `json:"topic_ids,omitempty"`
	DryRun   bool              `json:"dry_run,omitempty"` // only say what would be done
}

// PlantResult says what became of each partition.
type PlantResult struct {
	Partitions []Planted `json:"partitions"`
	// Present are the partitions that match the request's Topic and that the broker has already.
	Present []string `json:"present,omitempty"`
}

// Planted is one partition that was asked for.
type Planted struct {
	Partition string `json:"partition"`
	Volume    string `json:"volume,omitempty"` // the names of those that it was taken from, with commas between them
	Segments  int64  `json:"segments"`
	Bytes     int64  `json:"bytes"`
	Next      uint64 `json:"next"`              // the offset from which the broker copies the rest
	Refused   string `json:"refused,omitempty"` // why it was not planted
	Notes     string `json:"notes,omitempty"`   // what the store lacks of it or had to be repaired, a line each
}

// plant answers with lines for the progress, and one for the result.
func (s *Server) plant(w http.ResponseWriter, r *http.Request) {
	var what PlantRequest
	if !decode(w, r, &what) {
		return
	}
	d, ok := s.o.Daemon.(Planter)
	if !ok {
		writeError(w, errors.New("this daemon does not support seeding replicas"))
		return
	}
	line := stream(w)
	result, err := d.Plant(r.Context(), what, func(p Progress) { line(Line{Progress: &p}) })
	end(line, Line{Planted: &result}, err)
}

// Plant asks for partitions of other brokers, and calls progress with the segments that are there.
func (c *Client) Plant(ctx context.Context, what PlantRequest, progress func(Progress)) (PlantResult, error) {
	last, err := c.stream(ctx, "/plant", what, onProgress(progress))
	if err != nil {
		return PlantResult{}, err
	}
	return *last.Planted, nil
}
