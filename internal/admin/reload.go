package admin

import (
	"context"
	"fmt"
)

// Reloaded lists the settings that have changed since the previous load.
type Reloaded struct {
	Applied   []ChangedSetting `json:"applied"`
	AtUpgrade []ChangedSetting `json:"at_upgrade"`         // take effect at the next takeover
	AtMount   []ChangedSetting `json:"at_mount"`           // take effect at the next mount
	Failed    string           `json:"failed,omitempty"`   // why a setting was not applied; the others were
	Warnings  []string         `json:"warnings,omitempty"` // valid settings that look like mistakes
	// KeyError says which encryption key is missing or wrong under the new settings, which do apply.
	KeyError string `json:"key_error,omitempty"`
	// KeyChanges has a line for each change of the encryption identity or of the key for new objects.
	KeyChanges []string `json:"key_changes,omitempty"`
}

// ChangedSetting is a setting with its new and previous values. Secrets are "***".
type ChangedSetting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Before string `json:"before"`
}

func (s ChangedSetting) String() string {
	return fmt.Sprintf("%s = %s (was %s)", s.Key, s.Value, s.Before)
}

// Reload asks the daemon to read its settings again; see [Daemon.Reload].
func (c *Client) Reload(ctx context.Context) (Reloaded, error) {
	return reloadRoute.call(ctx, c, none{})
}
