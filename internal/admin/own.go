package admin

import (
	"context"
)

// OwnRequest names the volume to take ownership of.
type OwnRequest struct {
	Volume string `json:"volume"` // the volume's name as in the status, as a confirmation
	// Lost allows the change even if the store has none of the evicted segments.
	Lost bool `json:"lost,omitempty"`
}

// TakeOwnership asks the daemon to take ownership of its volume; see [Daemon.TakeOwnership].
func (c *Client) TakeOwnership(ctx context.Context, request OwnRequest) error {
	_, err := ownRoute.call(ctx, c, request)
	return err
}
