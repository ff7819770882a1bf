package ownership

import (
	"context"
	"errors"
	"io/fs"

	"github.com/tierfs/tierfs/internal/backing"
)

// CheckIdentity returns the error with which [Open] would refuse the identity of an unmounted backing
// directory. name is [Options.Name].
func CheckIdentity(root int, name string) error {
	_, _, err := savedIdentity(root, name)
	return err
}

// savedIdentity reads the state of an unmounted backing directory. A new volume has only a name.
func savedIdentity(root int, name string) (id backing.Identity, epoch backing.Epoch, _ error) {
	state, err := backing.OpenState(root)
	if err == nil {
		defer state.Close()
		err = state.ReadJSON(backing.VolumeFile, &id)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return backing.Identity{Name: name}, epoch, nil
	}
	if err != nil {
		return id, epoch, err
	}

	_ = state.ReadJSON(backing.EpochFile, &epoch) // missing before the first claim
	return id, epoch, checkIdentity(id, name)
}

// CheckName returns the [ErrNotOwner] that the next mount of a backing directory would get because
// another volume has its name, or the store's error. It claims nothing, and uses only the options Root,
// Store, Location, Name, Mountpoint and TakeOwnership.
func CheckName(ctx context.Context, opt Options) error {
	id, epoch, err := savedIdentity(opt.Root, opt.Name)
	if err != nil || id.Name == "" {
		return nil // CheckIdentity reports the error, and a generated name is unique
	}

	m := withoutIdentity(opt)
	m.name = id.Name
	m.state.saved = epoch
	owner, err := m.readOwner(ctx, m.OwnerKey())
	if err != nil || owner.Volume == id.ID || owner.Volume == id.CloneOf {
		return ignoreNotFound(err)
	}

	f := forceNone
	if opt.TakeOwnership {
		f = forceSetting
	}
	_, err = m.mayTakeName(ctx, owner, f)
	return err
}
