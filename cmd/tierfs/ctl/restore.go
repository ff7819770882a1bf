package ctl

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/container"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/recovery/restore"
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
	// Finished is set if the restore has run to its end, although it may be incomplete. Otherwise
	// only the findings are valid.
	Finished bool
	Location string // the URL of the store
	Clone    bool
	Keys     keystore.Status // of the identity that the restore has used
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
		root, err := r.openDir(ctx, &o)
		if err != nil {
			return err
		}
		defer unix.Close(root)
		o.Root = root
		restored, err = restoreInto(ctx, r.Dir, o)
		return err
	})
	return restored, err
}

// openDir opens and locks the directory. A dry run does not create it, but opens its nearest
// existing ancestor instead.
func (r Restore) openDir(ctx context.Context, o *restore.Options) (int, error) {
	switch {
	case r.Create && r.DryRun && isMissing(r.Dir):
		o.Absent = true
		return openAncestor(r.Dir)
	case r.Create && !r.DryRun:
		if err := container.MakeDir(r.Dir); err != nil {
			return -1, err
		}
	}
	return preflight.OpenRestoreTarget(ctx, r.Dir, o)
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func openAncestor(dir string) (int, error) {
	parent := filepath.Dir(filepath.Clean(dir))
	if isMissing(parent) && parent != dir {
		return openAncestor(parent)
	}
	fd, err := unix.Open(parent, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	return fd, linux.PathError("open", parent, err)
}

// withStore opens the store, and calls f with the options that name it.
func (r Restore) withStore(ctx context.Context, c *config.Config, f func(restore.Options) error) error {
	o := r.Options
	o.Explicit = o.Volume != ""
	o.TakeOver = c.Store.TakeOwnership
	o.Prefix = c.Store.Prefix
	o.SharePrefix = settings.SharePrefix(c)
	access := storeconn.NoVolume
	if o.DryRun {
		access = storeconn.ReadOnly
	}
	return storeconn.With(ctx, c, access, func(s *bucket.Bucket, location string) error {
		o.Store = s
		o.Location = location
		return f(o)
	})
}

// restoreInto restores the volume into o.Root, and saves a copy of its encryption keys there.
func restoreInto(ctx context.Context, dir string, o restore.Options) (_ Restored, err error) {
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
	restored := Restored{Result: result, Location: o.Location, Clone: o.As != ""}
	if err == nil || errors.Is(err, restore.ErrIncomplete) {
		restored.Finished = true
		restored.Keys = o.Store.Keys().(*keystore.Ring).Status()
	}
	if restored.Finished && !o.DryRun {
		restored.KeyCopyErr = keystore.WriteCopy(ctx, o.Store.Keys(), o.Root)
	}
	if err != nil {
		return restored, fmt.Errorf("%s: %w", dir, err)
	}
	return restored, nil
}
