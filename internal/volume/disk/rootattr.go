package disk

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// RootAttr returns the attributes of the mount's root as the broker sees them. Before the first
// call of SetRootAttr, they are the attributes of the backing directory itself.
func (d *Disk) RootAttr() (backing.RootAttr, error) {
	var a backing.RootAttr
	err := backing.ReadState(d.State, backing.RootFile, &a, "restore it from a backup, or remove it and set the mode and owner of the mount's root again")
	if !errors.Is(err, fs.ErrNotExist) {
		return a, err
	}
	var st unix.Stat_t
	if err := unix.Fstat(d.Root, &st); err != nil {
		return a, fmt.Errorf("stat the backing directory: %w", err)
	}
	return backing.RootAttr{Mode: st.Mode & 0o7777, UID: st.Uid, GID: st.Gid}, nil
}

// SetRootAttr durably stores the attributes of the mount's root as the broker sees them.
func (d *Disk) SetRootAttr(a backing.RootAttr) error {
	return d.Step("root:attr", func() error { return backing.WriteJSON(d.State, backing.RootFile, a) })
}

// RestrictAccess saves the root's attributes for the mount, and then makes the backing directory
// inaccessible to all users but root. This keeps a broker from starting while tierfs is not
// mounted.
func (d *Disk) RestrictAccess() error {
	saved, err := d.RootAttr()
	if err != nil {
		return err
	}
	a, err := backing.WithOwnerChanges(d.Root, saved)
	if err != nil {
		return err
	}
	var st unix.Stat_t
	// skip the write if the file is current, because the disk may be full
	if err := linux.Stat(d.State, backing.RootFile, &st); err != nil || a != saved {
		if err := d.SetRootAttr(a); err != nil {
			return err
		}
	}
	if err := d.reclaimState(); err != nil {
		return err
	}
	return backing.RestrictAccess(d.Root)
}

// reclaimState gives .tierfs and the saved attributes to root alone. The broker's user has them after
// a chown -R, or if it has created them, and could otherwise name another owner while the mount runs.
func (d *Disk) reclaimState() error {
	saved, err := linux.Open(d.State, backing.RootFile, unix.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer unix.Close(saved)

	err = errors.Join(unix.Fchown(d.State, 0, 0), unix.Fchmod(d.State, 0o700), unix.Fchown(saved, 0, 0), unix.Fchmod(saved, 0o600))
	return linux.PathError("restrict", backing.StateDir, err)
}
