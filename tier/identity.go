package tier

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
)

// Identity is who a volume is. Nothing in it comes from the broker.
type Identity struct {
	ID   string `json:"id"`   // 32 hex digits
	Name string `json:"name"` // in keys; the id unless a name was configured at minting
	// Instance is the place where this source lives: a copy is another instance.
	Instance string `json:"-"`
	shares   bool   // see [source.Identity]
	cloneOf  string // see [source.Identity]
	Epoch    uint64 `json:"-"` // of this mount
	Nonce    string `json:"-"` // of this mount
	here     *here
	previous source.Epoch // of the last claim that succeeded, by this mount or an earlier one
}

// Identity returns who the volume is.
func (v *Volume) Identity() Identity {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.id
}

func (v *Volume) loadIdentity() error {
	var id source.Identity
	err := v.readState(source.VolumeFile, &id, "restore it from a backup")
	if errors.Is(err, fs.ErrNotExist) {
		id, err = v.mint()
	}
	if err != nil {
		return err
	}
	switch {
	case id.Later():
		return fmt.Errorf("%s/%s was written by a later version of tierfs; mount the volume with that version", source.StateDir, source.VolumeFile)
	case !id.Valid():
		return fmt.Errorf("%s/%s: not a valid volume identity; restore the file from a backup", source.StateDir, source.VolumeFile)
	}
	if v.opt.Name != "" && v.opt.Name != id.Name {
		return fmt.Errorf("store.volume is %q, but this volume was created as %q; its name cannot change", v.opt.Name, id.Name)
	}
	v.id = Identity{ID: id.ID, Name: id.Name, shares: id.Shares, cloneOf: id.CloneOf}
	v.owner.clone.Store(id.CloneOf != "")
	if v.id.here, err = v.whereabouts(); err != nil {
		return err
	}
	v.id.Instance = v.id.here.String()
	return v.raiseEpoch()
}

// mint makes the identity of a volume that has none. One that has partitions had
// one: a new one would leave their objects without an owner.
func (v *Volume) mint() (id source.Identity, err error) {
	switch names, err := sys.Names(v.dirs.partitions); {
	case err != nil:
		return id, err
	case len(names) > 0:
		return id, fmt.Errorf("%s/%s is missing, and %[1]s/partitions is not empty; restore it from a backup", source.StateDir, source.VolumeFile)
	}
	id.ID, id.Shares = randomHex(16), true
	id.Name = cmp.Or(v.opt.Name, id.ID)
	if !id.Valid() {
		return id, fmt.Errorf("store.volume %q: use up to 63 letters, digits, '.', '_' and '-', starting with a letter or digit", id.Name)
	}
	return id, v.step("mint:volume", func() error { return source.CreateJSON(v.dirs.base, source.VolumeFile, id) })
}

// raiseEpoch picks this mount's epoch. It becomes durable with the claim: a mount
// that claims nothing leaves no trace, and a full disk does not stop one.
func (v *Volume) raiseEpoch() error {
	remedy := "remove it and mount with --take-ownership"
	if err := v.readState(source.EpochFile, &v.id.previous, remedy); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	v.setEpoch(v.id.previous.Epoch + 1)
	return nil
}

func (v *Volume) setEpoch(epoch uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.id.Epoch, v.id.Nonce = epoch, randomHex(8)
}

// saveEpoch keeps this mount's epoch, with the nonces that the owner object may
// have: that of the last claim that succeeded, and those of the claims tried since.
func (v *Volume) saveEpoch(step string, state source.Epoch) error {
	id := v.Identity()
	state.Epoch, state.Nonce, state.Serial = id.Epoch, id.Nonce, id.previous.Serial
	state.Location = cmp.Or(state.Location, id.previous.Location)
	return v.step(step, func() error { return v.writeEpoch(state) })
}

// writeEpoch makes state durable, and then what this mount goes on from.
func (v *Volume) writeEpoch(state source.Epoch) error {
	if err := source.WriteJSON(v.dirs.base, source.EpochFile, state); err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.id.previous = state
	return nil
}

// RootAttr returns the attributes that the broker sees at the root. Before the
// first SetRootAttr they are those of the directory itself.
func (v *Volume) RootAttr() (RootAttr, error) {
	var a RootAttr
	err := v.readState(source.RootFile, &a, "restore it from a backup, or remove it and set the mode and owner of the mount's root again")
	if !errors.Is(err, fs.ErrNotExist) {
		return a, err
	}
	var st unix.Stat_t
	if err := unix.Fstat(v.root, &st); err != nil {
		return a, fmt.Errorf("stat the backing directory: %w", err)
	}
	return RootAttr{Mode: st.Mode & 0o7777, UID: st.Uid, GID: st.Gid}, nil
}

// SetRootAttr keeps the attributes that the broker sees at the root, durably.
func (v *Volume) SetRootAttr(a RootAttr) error {
	return v.step("root:attr", func() error { return source.WriteJSON(v.dirs.base, source.RootFile, a) })
}

// CloseSource keeps the root's attributes for the broker's eyes and closes the
// directory below to everyone but root, so that no broker starts on it bare.
func (v *Volume) CloseSource() error {
	a, err := v.RootAttr()
	if err != nil {
		return err
	}
	var st unix.Stat_t
	if err := sys.Stat(v.dirs.base, source.RootFile, &st); err != nil { // what was kept before needs no room
		if err := v.SetRootAttr(a); err != nil {
			return err
		}
	}
	return source.Shut(v.root)
}

// readState reads one of the volume's own files. What is wrong with it is said
// together with what to do.
func (v *Volume) readState(name string, into any, remedy string) error {
	err := source.ReadJSON(v.dirs.base, name, into)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%s/%s cannot be read: %w; %s", source.StateDir, name, err, remedy)
}

func randomHex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails, see its doc
	return hex.EncodeToString(b)
}
