package daemon

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/internal/recovery/attachdir"
	"github.com/tierfs/tierfs/internal/store/keystore"
	"github.com/tierfs/tierfs/upload"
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
	if err := d.conn.Keys.ReadCopy(ctx, d.source.FD); err != nil {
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

// misplaced reports whether the volume was claimed in another bucket or prefix.
func (d *daemon) misplaced() bool {
	state, err := backing.OpenState(d.source.FD)
	if err != nil {
		return true
	}
	defer state.Close()
	var epoch backing.Epoch
	if err := state.ReadJSON(backing.EpochFile, &epoch); err != nil || epoch.Location == nil {
		return false
	}
	here := backing.Location{URL: d.conn.Location, Prefix: d.cfg.Store.Prefix}
	if here.IsDirectory() && epoch.Location.IsDirectory() {
		here.URL = ""
	}
	return !epoch.Location.SameStore(here)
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

// reloadKeys reads the identity and the keys again, and adds the changes and problems to a
// reload's result.
func (d *daemon) reloadKeys(ctx context.Context, result *admin.Reloaded) {
	s := keystore.Settings(d.settings().Encryption)
	before := d.conn.Keys.Status()
	d.conn.Keys.Configure(s)
	var err error
	if s.HasIdentity() {
		err = d.conn.Keys.Refresh(ctx)
	}
	status := d.conn.Keys.Status()
	result.KeyChanges = keyChanges(before, status)
	lost := d.checkIdentity(ctx)
	switch problem := cmp.Or(d.keyProblem(status, d.background.Status().Encrypted), lost); {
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

// keyProblem returns which key is missing or wrong, or nil. The ring does not know whether the volume
// still needs an identity after encryption has been turned off.
func (d *daemon) keyProblem(s keystore.Status, encrypted upload.Amount) error {
	if s.Problem != nil || encrypted.Segments == 0 || keystore.Settings(d.settings().Encryption).HasIdentity() {
		return s.Problem
	}
	return fmt.Errorf("%w; the volume has encrypted objects for %s", keystore.ErrNeedsIdentity, human.Segments(encrypted.Segments, encrypted.Bytes))
}

// encryptionStatus returns nil if there is nothing to say about encryption.
func (d *daemon) encryptionStatus(encrypted upload.Amount) *admin.Encryption {
	s := d.conn.Keys.Status()
	e := &admin.Encryption{
		State: "off", Key: s.Key, Error: message(d.keyProblem(s, encrypted)), Since: s.Since, Warning: s.Warning, NoRecoveryKey: s.NoRecoveryKey,
		Data: &admin.EncryptedData{Segments: encrypted.Segments, Bytes: encrypted.Bytes, Keys: append([]string{}, d.conn.Keys.Names()...)},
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

// withSourceKeys gives the source of an attach the keys of the prefix in its URL, which the mount's
// identity opens.
func (d *daemon) withSourceKeys(s attachdir.Source, url string) attachdir.Source {
	prefix := d.cfg.Store.Prefix
	named, _ := config.StoreURL(url, "") // the caller has parsed the URL
	for _, setting := range named {
		if setting.Path == "store.prefix" {
			prefix = setting.Value
		}
	}
	if s.Own && prefix == d.cfg.Store.Prefix {
		return s
	}
	ring := d.conn.Keys.Other(s.Store, prefix)
	closeStore := s.Close
	s.Store, s.Close = keyring.With(s.Store, ring), func() error {
		if err := ring.Close(); err != nil || closeStore == nil {
			return err
		}
		return closeStore()
	}
	return s
}
