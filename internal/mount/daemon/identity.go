package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/text"
	"github.com/tierfs/tierfs/internal/store/keystore"
)

// identityLost is the code of the risk that the keys exist only in this process.
const identityLost = "identity-lost"

// The time between two checks of the identity. A command may be expensive.
const (
	identityFileInterval    = 10 * time.Second
	identityCommandInterval = 2 * time.Minute
	failingCommandInterval  = 30 * time.Second
)

// watchIdentity checks the identity periodically, until ctx ends.
func (d *daemon) watchIdentity(ctx context.Context) {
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
		if d.settings().Encryption.IdentityCommand == "" || time.Since(checked) >= interval {
			checked = time.Now()
			err = d.checkIdentity(ctx)
		}
	}
}

// checkIdentity reports a risk, and returns an error, if the next daemon could not load keys that
// this one has and that the volume needs.
func (d *daemon) checkIdentity(ctx context.Context) error {
	d.checkingIdentity.Lock() // an outdated result must not replace a newer one
	defer d.checkingIdentity.Unlock()
	err := d.conn.Keys.Verify(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil || !d.conn.Keys.MustEncrypt() && d.volume.Unread() == 0 && d.background.Status().Encrypted.Segments == 0 {
		d.clearRisk(identityLost)
		return nil
	}
	at := text.ShellQuote(d.cfg.Mount.Mountpoint)
	d.reportRisk(admin.Risk{
		Code: identityLost, Detail: err.Error(),
		Problem: "the encryption key cannot be loaded again, so the encrypted data becomes unreadable when this daemon exits",
		Fix: fmt.Sprintf("do not unmount or restart; put the identity back and run `tierfs reload %s`, "+
			"or if it is lost, create a new one in its place with `tierfs keys new FILE` and run `tierfs keys rescue %[1]s`", at),
	})
	return err
}

// missingKey returns why encrypted objects are unreadable now or after a restart, or nil.
func (d *daemon) missingKey(ctx context.Context) error {
	if err := d.checkIdentity(ctx); err != nil {
		return err
	}
	return d.conn.Keys.Keyless(ctx)
}

// RescueKeys implements admin.KeyRescuer.
func (d *daemon) RescueKeys(ctx context.Context) (admin.RescuedKeys, error) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	rescued, err := d.conn.Keys.Rescue(ctx)
	if err != nil {
		return admin.RescuedKeys{}, err
	}
	d.conn.Keys.Configure(keystore.Settings(d.settings().Encryption))
	if err := d.conn.Keys.Refresh(ctx); err != nil {
		return admin.RescuedKeys{}, err
	}
	recipients := d.conn.Keys.Status().Identities
	d.log.Warn("gave a new identity access to the store keys", "recipients", recipients, "keys", rescued.Keys, "former_writers", rescued.Demoted)
	result := admin.RescuedKeys{Keys: rescued.Keys, Recipients: recipients, LostWriters: rescued.Lost, FormerWriters: rescued.Demoted}
	return result, d.checkIdentity(ctx)
}
