package tier

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
)

// RootAttr returns the attributes that the broker sees at the root. Before the
// first SetRootAttr they are those of the directory itself.
func (v *Volume) RootAttr() (RootAttr, error) {
	var a RootAttr
	err := source.ReadState(v.dirs.base, source.RootFile, &a, "restore it from a backup, or remove it and set the mode and owner of the mount's root again")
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
	return source.RestrictAccess(v.root)
}
