package daemon

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// skipKeysPrefix begins the path of a binary to which a daemon upgrades without checking its keys. The path
// has this spelling because a running daemon of 0.9.0 knows no other way to ask for that.
const skipKeysPrefix = "/./"

// WithoutKeyCheck returns the spelling of a binary's absolute path with which an upgrade proceeds
// even if it discards an encryption key.
func WithoutKeyCheck(binary string) string { return skipKeysPrefix + strings.TrimPrefix(binary, "/") }

// checkBeforeUpgrade returns an error if an upgrade would discard a key that this daemon has, that
// the volume needs, and that cannot be loaded again.
func (m *keyMonitor) checkBeforeUpgrade(ctx context.Context, binary string) error {
	if strings.HasPrefix(binary, skipKeysPrefix) || slices.Contains(m.settings.current().Retention.AcceptRisks, identityLost) {
		return nil
	}

	if err := m.checkIdentity(ctx); err != nil {
		return fmt.Errorf("the running daemon may have the last copy of the encryption key, which an upgrade would discard: %w; "+
			"do not unmount or restart, put the identity back, and run `tierfs reload`; if the daemon has never had the key, "+
			"run `tierfs upgrade --skip-key-check`; see docs/reference/problems.md#identity-lost", err)
	}
	return nil
}
