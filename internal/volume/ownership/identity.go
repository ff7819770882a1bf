package ownership

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// Identity identifies a volume and its current mount. No part of it comes from the broker.
type Identity struct {
	ID   string `json:"id"`   // 32 hex digits; only a fork changes it
	Name string `json:"name"` // part of the keys; the id unless a name was set at the first mount
	// Instance identifies the backing directory and its host. A copy is another instance.
	Instance string `json:"-"`
	Epoch    uint64 `json:"-"` // of this mount
	Nonce    string `json:"-"` // of this mount
}

// state is the identity with the fields that change together with it.
type state struct {
	Identity
	cloneOf string        // see [backing.Identity]
	host    *fingerprint  // replaced, never modified
	saved   backing.Epoch // the content of .tierfs/epoch
}

// snapshot returns a consistent copy of the state.
func (m *Manager) snapshot() state {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.state
}

// Identity returns the current identity.
func (m *Manager) Identity() Identity { return m.snapshot().Identity }

// HostFingerprint returns a text that changes when the backing directory is copied, or moves to
// another device or host. A reboot changes it only if the device gets another number.
func (m *Manager) HostFingerprint() string {
	host := m.snapshot().host
	return strings.Join([]string{host.instance.String(), host.Disk, host.Device, host.Hardware}, "/")
}

// SavedNonce returns the nonce of the last claim that was attempted from this backing directory.
func (m *Manager) SavedNonce() string { return m.snapshot().saved.Nonce }

// Name returns the volume's name in keys, which never changes. It takes no lock.
func (m *Manager) Name() string { return m.name }

// SharesByDefault reports whether the volume was created by a version that shares objects unless
// the settings say otherwise.
func (m *Manager) SharesByDefault() bool { return m.shares }

// loadIdentity reads or generates .tierfs/volume. It runs before the Manager is shared.
func (m *Manager) loadIdentity() error {
	var id backing.Identity
	err := backing.ReadState(m.opt.StateDir, backing.VolumeFile, &id, "restore it from a backup")
	if errors.Is(err, fs.ErrNotExist) {
		id, err = m.generateIdentity()
	}
	if err != nil {
		return err
	}
	if err := checkIdentity(id, m.opt.Name); err != nil {
		return err
	}
	m.name = id.Name
	m.shares = id.Shares
	m.state.Name = id.Name
	return m.setIdentity(id)
}

// checkIdentity returns an error if a volume cannot be mounted with the configured name.
func checkIdentity(id backing.Identity, name string) error {
	switch {
	case id.HasNewerFormat():
		return fmt.Errorf("%s/%s was written by a later version of tierfs; mount the volume with that version", backing.StateDir, backing.VolumeFile)
	case !id.Valid():
		return fmt.Errorf("%s/%s: not a valid volume identity; restore the file from a backup", backing.StateDir, backing.VolumeFile)
	case name != "" && name != id.Name:
		return fmt.Errorf("store.volume is %q, but this volume was created as %q; its name cannot change", name, id.Name)
	}
	return nil
}

// setIdentity adopts the id that .tierfs/volume now has. It also takes the host fingerprint,
// because the file's inode is a part of the fingerprint.
func (m *Manager) setIdentity(id backing.Identity) error {
	host, err := takeFingerprint(m.opt.Root, m.opt.StateDir)
	if err != nil {
		return err
	}
	m.clone.Store(id.CloneOf != "")
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state.ID, m.state.cloneOf, m.state.host, m.state.Instance = id.ID, id.CloneOf, host, host.String()
	return nil
}

// generateIdentity creates the identity of a new volume. A volume with registry entries has lost
// its identity instead, and a new one would leave the existing objects without an owner.
func (m *Manager) generateIdentity() (id backing.Identity, err error) {
	switch used, err := m.opt.Registry.HasFiles(); {
	case err != nil:
		return id, err
	case used:
		return id, fmt.Errorf("%s/%s is missing, and %[1]s/partitions is not empty; restore it from a backup", backing.StateDir, backing.VolumeFile)
	}
	id.ID = randomHex(16)
	id.Shares = true
	id.Name = cmp.Or(m.opt.Name, id.ID)
	if !id.Valid() {
		return id, fmt.Errorf("store.volume %q: use up to 63 letters, digits, '.', '_' and '-', starting with a letter or digit", id.Name)
	}
	return id, m.opt.Step("mint:volume", func() error {
		return backing.CreateJSON(m.opt.StateDir, backing.VolumeFile, id)
	})
}

// loadEpoch reads .tierfs/epoch and chooses the next epoch for this mount. Only a claim persists
// the new epoch, so a mount that never claims leaves no trace and a full disk does not fail a mount.
func (m *Manager) loadEpoch() error {
	err := backing.ReadState(m.opt.StateDir, backing.EpochFile, &m.state.saved, "remove it and mount with --take-ownership")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	m.setEpoch(m.state.saved.Epoch + 1)
	return nil
}

// setEpoch gives the mount an epoch and a new nonce, in memory.
func (m *Manager) setEpoch(epoch uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state.Epoch = epoch
	m.state.Nonce = randomHex(8)
}

// saveEpoch persists next with this mount's epoch and nonce, as the named step. It keeps the saved
// serial number, and the saved instance and location unless next has them.
func (m *Manager) saveEpoch(step string, next backing.Epoch) error {
	s := m.snapshot()
	next.Epoch = s.Epoch
	next.Nonce = s.Nonce
	next.Serial = s.saved.Serial
	next.Instance = cmp.Or(next.Instance, s.saved.Instance)
	next.Location = cmp.Or(next.Location, s.saved.Location)
	return m.opt.Step(step, func() error { return m.writeEpoch(next) })
}

// writeEpoch replaces .tierfs/epoch durably, and then its copy in memory.
func (m *Manager) writeEpoch(next backing.Epoch) error {
	if err := backing.WriteJSON(m.opt.StateDir, backing.EpochFile, next); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state.saved = next
	return nil
}

// removeFile durably removes a file of .tierfs as the named step. The file may be gone already,
// because a step can run twice.
func (m *Manager) removeFile(step, name string) error {
	return m.opt.Step(step, func() error {
		if err := durable.Unlink(m.opt.StateDir, name); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}

// randomHex returns n random bytes as hex digits.
func randomHex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // documented to never fail
	return hex.EncodeToString(b)
}
