package storectl

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/container"
	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/internal/mount/preflight"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/store/keystore"
	"github.com/tierfs/tierfs/objstore"
)

// Restore is one run of `tierfs restore`.
type Restore struct {
	// Options need only the operator's choices and the callbacks. The methods add the store and the
	// directory.
	restore.Options
	Dir    string
	Create bool // create Dir if it is missing
}

// Restored is the outcome of [Restore.Run].
type Restored struct {
	restore.Result
	// Mountable is set if the restore has finished, although it may be incomplete. Otherwise only
	// the findings are valid.
	Mountable bool
	Location  string // the URL of the store
	Drill     bool
	Keys      keystore.Status // of the identity that the restore has used
	// KeyCopyErr is why the directory has no local copy of the encryption keys.
	KeyCopyErr error
}

// ListVolumes returns the volumes in the store of the settings, or the one that r names.
func (r Restore) ListVolumes(ctx context.Context, c *config.Config) (volumes []restore.ListedVolume, err error) {
	err = r.withStore(ctx, c, func(o restore.Options) (err error) {
		volumes, err = restore.ListVolumes(ctx, o)
		return err
	})
	return volumes, err
}

// Run restores a volume from the store of the settings.
func (r Restore) Run(ctx context.Context, c *config.Config) (restored Restored, err error) {
	err = r.withStore(ctx, c, func(o restore.Options) error {
		if r.Create {
			if err := container.MakeDir(r.Dir); err != nil {
				return err
			}
		}
		restored, err = restoreInto(ctx, r.Dir, o)
		return err
	})
	return restored, err
}

// withStore opens the store, and calls f with the options that name it.
func (r Restore) withStore(ctx context.Context, c *config.Config, f func(restore.Options) error) error {
	o := r.Options
	o.Explicit = o.Volume != ""
	o.TakeOver = c.Store.TakeOwnership
	o.Prefix = c.Store.Prefix
	o.SharePrefix = settings.SharePrefix(c)
	return storeconn.With(ctx, c, storeconn.NoVolume, func(s objstore.Store, location string) error {
		o.Store = s
		o.Location = location
		return f(o)
	})
}

// restoreInto locks a directory, restores the volume, and saves a copy of its encryption keys.
func restoreInto(ctx context.Context, dir string, o restore.Options) (Restored, error) {
	root, err := preflight.OpenRestoreTarget(ctx, dir, &o)
	if err != nil {
		return Restored{}, err
	}
	defer unix.Close(root)
	o.Root = root
	if o.Volume == "" {
		o.Volume, err = restore.OnlyVolume(ctx, o)
		if err != nil {
			return Restored{}, err
		}
	}
	result, err := restore.Run(ctx, o)
	if err != nil && ctx.Err() != nil {
		return Restored{}, fmt.Errorf("%s: interrupted; run the command again to continue", dir)
	}
	restored := Restored{Result: result, Location: o.Location, Drill: o.As != ""}
	if err == nil || errors.Is(err, restore.ErrIncomplete) {
		restored.Mountable = true
		restored.Keys = keyring.Of(o.Store).(*keystore.Ring).Status()
		restored.KeyCopyErr = keystore.WriteCopy(ctx, o.Store, root)
	}
	if err != nil {
		return restored, fmt.Errorf("%s: %w", dir, err)
	}
	return restored, nil
}
