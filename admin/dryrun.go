package admin

import (
	"context"
	"net/http"
)

// evictionPlanner is a [Daemon] that can predict an eviction.
type evictionPlanner interface {
	PlanEviction(ctx context.Context, what EvictRequest) (EvictResult, error)
}

func (s *Server) planEviction(w http.ResponseWriter, r *http.Request) {
	var what EvictRequest
	if d, ok := s.o.Daemon.(evictionPlanner); !ok {
		http.NotFound(w, r)
	} else if decode(w, r, &what) {
		result, err := d.PlanEviction(r.Context(), what)
		respond(w, result, err)
	}
}

// PlanEviction returns the expected result of Evict, and changes nothing. It has its own route
// because an older daemon would ignore a new field of the request, and evict.
func (c *Client) PlanEviction(ctx context.Context, request EvictRequest) (EvictResult, error) {
	return call[EvictResult](ctx, c, "/evict/dry-run", request)
}
