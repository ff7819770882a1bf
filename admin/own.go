package admin

import (
	"context"
	"errors"
	"net/http"
)

// Claimer is a [Daemon] that can make its mount the owner of its volume.
type Claimer interface {
	// TakeOwnership makes the mount the volume's owner, whoever was it until now, or says
	// why not.
	TakeOwnership(ctx context.Context, what OwnRequest) error
}

// OwnRequest says which volume is to be taken over.
type OwnRequest struct {
	Volume string `json:"volume"` // its name, as the status has it: whoever asks must know it
	// Lost: also when the store has none of the segments that only a store has.
	Lost bool `json:"lost,omitempty"`
}

func (s *Server) own(w http.ResponseWriter, r *http.Request) {
	var what OwnRequest
	if !decode(w, r, &what) {
		return
	}
	claimer, ok := s.o.Daemon.(Claimer)
	if !ok {
		writeError(w, errors.New("this daemon does not support taking ownership"))
		return
	}
	if err := claimer.TakeOwnership(r.Context(), what); err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, struct{}{})
}

// TakeOwnership asks the daemon to take its volume over; see [Claimer].
func (c *Client) TakeOwnership(ctx context.Context, what OwnRequest) error {
	resp, err := c.post(ctx, "/own", what)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
