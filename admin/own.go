package admin

import (
	"context"
	"net/http"
)

// Claimer is a [Daemon] that can make its mount the owner of its volume.
type Claimer interface {
	// TakeOwnership makes the mount the volume's owner, regardless of the previous owner.
	TakeOwnership(ctx context.Context, what OwnRequest) error
}

// OwnRequest names the volume to take ownership of.
type OwnRequest struct {
	Volume string `json:"volume"` // the volume's name as in the status, as a confirmation
	// Lost allows the change even if the store has none of the evicted segments.
	Lost bool `json:"lost,omitempty"`
}

func (s *Server) takeOwnership(w http.ResponseWriter, r *http.Request) {
	var what OwnRequest
	claimer, ok := daemonFor[Claimer](s, w, r, &what, "taking ownership")
	if !ok {
		return
	}
	respond(w, struct{}{}, claimer.TakeOwnership(r.Context(), what))
}

// TakeOwnership asks the daemon to take ownership of its volume; see [Claimer].
func (c *Client) TakeOwnership(ctx context.Context, request OwnRequest) error {
	resp, err := c.post(ctx, "/own", request)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
