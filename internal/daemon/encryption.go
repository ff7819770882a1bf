package daemon

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/metrics/status"
)

// How long a startup waits for the identity. It is read in the background after that. At a takeover
// the broker waits too, so the time is only enough for a file.
const (
	mountIdentityWait    = 5 * time.Second
	takeoverIdentityWait = 250 * time.Millisecond
)

// openKeys opens the volume's local copy of the keys, so that they are known without the store. A
// missing or wrong key is not an error: the status reports it.
func (d *daemon) openKeys(ctx context.Context) error {
	if err := d.conn.Keys.ReadCopy(ctx, d.dir.FD); err != nil {
		return fmt.Errorf("%s: %w", d.cfg.Mount.Source, err)
	}
	wait := mountIdentityWait
	if d.takeover {
		wait = takeoverIdentityWait
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	_ = d.conn.Keys.AwaitIdentity(ctx)
	return nil
}

// checkIdentityFile applies the rules of config.Resolve to a reloaded encryption.identity_file,
// without accessing the mount.
func checkIdentityFile(c *config.Config) error {
	file := c.Encryption.IdentityFile
	inside := func(dir string) bool { return strings.HasPrefix(filepath.Clean(file), dir+"/") }
	if file != "" && (!filepath.IsAbs(file) || inside(c.Mount.Source) || inside(c.Mount.Mountpoint)) {
		return fmt.Errorf("encryption.identity_file %q must be an absolute path outside of the mount", file)
	}
	return nil
}

// reload reads the identity and the keys again, and adds the changes and problems to a
// reload's result.
func (m *keyMonitor) reload(ctx context.Context, result *admin.Reloaded) {
	s := keystore.Settings(m.settings.current().Encryption)
	before := m.ring.Status()
	m.ring.Configure(s)
	var err error
	if s.HasIdentity() {
		err = m.ring.Refresh(ctx)
	}
	status := m.ring.Status()
	result.KeyChanges = keyChanges(before, status)
	lost := m.checkIdentity(ctx)
	switch problem := cmp.Or(m.problem(status, m.background.Status().Encrypted), lost); {
	case lost != nil:
		result.KeyError = problem.Error() + "; do not unmount or restart, because only this daemon has the key; see `tierfs status`"
	case problem != nil:
		result.KeyError = problem.Error()
	case err != nil:
		result.Warnings = append(result.Warnings, "the identity could not be checked against the store, and tierfs retries: "+err.Error())
	case status.Warning != "":
		result.Warnings = append(result.Warnings, status.Warning)
	}
}

func keyChanges(before, now keystore.Status) (lines []string) {
	if now.Identities != "" && now.Identities != before.Identities {
		lines = append(lines, "the mount uses the identity of "+now.Identities)
	}
	if now.Key != "" && now.Key != before.Key {
		lines = append(lines, "new objects use the key "+now.Key)
	} else if !now.Encrypts && before.Problem != nil && now.Problem == nil {
		lines = append(lines, "the encryption key is no longer reported as missing or wrong")
	}
	return lines
}

// problem returns which key is missing or wrong, or nil. The ring does not know whether the volume
// still needs an identity after encryption has been turned off.
func (m *keyMonitor) problem(s keystore.Status, encrypted status.EncryptedData) error {
	if s.Problem != nil || encrypted.Segments == 0 || keystore.Settings(m.settings.current().Encryption).HasIdentity() {
		return s.Problem
	}
	return fmt.Errorf("%w; the volume has encrypted objects for %s", keystore.ErrNeedsIdentity, human.Segments(encrypted.Segments, encrypted.Bytes))
}

// status returns nil if there is nothing to say about encryption.
func (m *keyMonitor) status(encrypted status.EncryptedData) *status.Encryption {
	s := m.ring.Status()
	encrypted.Keys = append([]string{}, m.ring.Names()...)
	e := &status.Encryption{
		State: "off", Key: s.Key, Error: human.ErrorText(m.problem(s, encrypted)),
		Since: s.Since, Warning: s.Warning, NoRecoveryKey: s.NoRecoveryKey, Data: &encrypted,
	}
	switch {
	case s.Encrypts:
		e.State = "on"
	case s.DecryptOnly:
		e.State = "decrypt_only"
	case s.Warning == "" && encrypted.Segments == 0:
		return nil
	}
	return e
}
