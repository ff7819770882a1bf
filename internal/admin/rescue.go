package admin

import (
	"context"
)

// RescuedKeys is the result of [Daemon.RescueKeys].
type RescuedKeys struct {
	Keys       int    `json:"keys"`       // how many key objects were rewritten
	Recipients string `json:"recipients"` // of the identities now in use, separated by commas
	// LostWriters has the recipients of the lost identities. `tierfs keys add` and `rotate` refuse to
	// run until they are removed.
	LostWriters []string `json:"lost_writers,omitempty"`
	// FormerWriters has the recipients that can now only decrypt, because the daemon has never read
	// their identities.
	FormerWriters []string `json:"former_writers,omitempty"`
}

// RescueKeys asks the daemon to save the store keys; see [Daemon.RescueKeys].
func (c *Client) RescueKeys(ctx context.Context) (RescuedKeys, error) {
	return rescueRoute.call(ctx, c, none{})
}
