package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
)

// identityLost is the code of the risk that the keys exist only in this process.
const identityLost = "identity-lost"

// The time between two checks of the identity. A command may be expensive.
const (
	identityFileInterval    = 10 * time.Second
	identityCommandInterval = 2 * time.Minute
	failingCommandInterval  = 30 * time.Second
)

// keyMonitor checks that the next daemon could load the encryption keys, and reloads and rescues
// them.
type keyMonitor struct {
	settings   *liveSettings
	ring       *keystore.Ring
	volume     *volume.Volume
	background *upload.Background
	risks      *riskTracker
	log        *slog.Logger
	checking   sync.Mutex // serializes the checks of the identity
}

// run checks the identity periodically, until ctx ends.
func (m *keyMonitor) run(ctx context.Context) {
	var checked time.Time
	var err error
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(identityFileInterval):
		}
		interval := identityCommandInterval
		if err != nil {
			interval = failingCommandInterval
		}
		if m.settings.current().Encryption.IdentityCommand == "" || time.Since(checked) >= interval {
			checked = time.Now()
			err = m.checkIdentity(ctx)
		}
	}
}

// checkIdentity reports a risk, and returns an error, if the next daemon could not load keys that
// this one has and that the volume needs.
func (m *keyMonitor) checkIdentity(ctx context.Context) error {
	m.checking.Lock() // an outdated result must not replace a newer one
	defer m.checking.Unlock()
	err := m.ring.Verify(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil ||
		(!m.ring.MustEncrypt() && m.volume.Scanner.Remaining() == 0 && m.background.Status().Encrypted.Segments == 0) {
		m.risks.Clear(identityLost)
		return nil
	}
	at := human.ShellQuote(m.settings.initial.Mount.Mountpoint)
	m.risks.Report(status.Risk{
		Code: identityLost, Detail: err.Error(),
		Problem: "the encryption key cannot be loaded again, so the encrypted data becomes unreadable when this daemon exits",
		Fix: fmt.Sprintf("do not unmount or restart; put the identity back and run `tierfs reload %s`, "+
			"or if it is lost, create a new one in its place with `tierfs keys new FILE` and run `tierfs keys rescue %[1]s`", at),
	})
	return err
}

// missingKey returns why encrypted objects are unreadable now or after a restart, or nil.
func (m *keyMonitor) missingKey(ctx context.Context) error {
	if err := m.checkIdentity(ctx); err != nil {
		return err
	}
	return m.ring.Keyless(ctx)
}

// RescueKeys implements admin.Daemon.
func (m *keyMonitor) RescueKeys(ctx context.Context) (admin.RescuedKeys, error) {
	m.settings.reloading.Lock()
	defer m.settings.reloading.Unlock()
	rescued, err := m.ring.Rescue(ctx)
	if err != nil {
		return admin.RescuedKeys{}, err
	}
	m.ring.Configure(keystore.Settings(m.settings.current().Encryption))
	if err := m.ring.Refresh(ctx); err != nil {
		return admin.RescuedKeys{}, err
	}
	recipients := m.ring.Status().Identities
	m.log.Warn("gave a new identity access to the store keys", "recipients", recipients, "keys", rescued.Keys, "former_writers", rescued.Demoted)
	result := admin.RescuedKeys{Keys: rescued.Keys, Recipients: recipients, LostWriters: rescued.Lost, FormerWriters: rescued.Demoted}
	return result, m.checkIdentity(ctx)
}

// checkBeforeUpgrade returns an error if an upgrade would discard a key that this daemon has, that
// the volume needs, and that cannot be loaded again.
func (m *keyMonitor) checkBeforeUpgrade(ctx context.Context) error {
	if slices.Contains(m.settings.current().Retention.AcceptRisks, identityLost) {
		return nil
	}

	if err := m.checkIdentity(ctx); err != nil {
		return fmt.Errorf("the running daemon may have the last copy of the encryption key, which an upgrade would discard: %w; "+
			"do not unmount or restart, put the identity back, and run `tierfs reload`; if the daemon has never had the key, "+
			"run `tierfs upgrade --skip-key-check`; see docs/reference/problems.md#identity-lost", err)
	}
	return nil
}
