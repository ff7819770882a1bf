package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// OpenRestoreTarget opens a directory into which a volume can be restored, and locks it against
// mounts and other restores. If the directory has an earlier state of a volume, the volume names in
// o default to that state.
func OpenRestoreTarget(ctx context.Context, dir string, o *restore.Options) (int, error) {
	if err := CheckDirectory(dir); err != nil {
		return -1, err
	}
	if m, ok, err := mountinfo.At(dir); err != nil || (ok && m.Type == mountinfo.FSType) {
		return -1, cmp.Or(err, fmt.Errorf("%s is mounted by tierfs, and restore works only on a directory that is out of service", dir))
	}
	root, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, &os.PathError{Op: "open", Path: dir, Err: err}
	}
	if unix.Flock(root, unix.LOCK_EX|unix.LOCK_NB) != nil {
		return -1, errors.Join(LockedError(dir), unix.Close(root))
	}
	if err := checkRestoreTarget(ctx, root, dir, o); err != nil {
		return -1, errors.Join(err, unix.Close(root))
	}
	return root, nil
}

// checkRestoreTarget returns an error if a directory has contents from which a restore cannot
// continue.
func checkRestoreTarget(ctx context.Context, root int, dir string, o *restore.Options) error {
	state := backing.CheckState(ctx, root)
	if errors.Is(state, backing.ErrUnfinished) || errors.Is(state, backing.ErrLostState) {
		return nil
	}
	id, whole, err := backing.IdentityOf(root)
	if err != nil || state != nil {
		return cmp.Or(err, state)
	}
	target := candidate{fd: root}
	names := slices.DeleteFunc(target.names("."), func(name string) bool {
		// A restore creates Iggy's wipe guard before it records that it has begun.
		wiped := slices.ContainsFunc(layout.Brokers(), func(b *layout.Broker) bool { return b.WipedDir() == name })
		return name == "lost+found" || (wiped && len(target.names(name)) == 0)
	})
	known, err := disk.Known(root)
	earlier, errStopped := restore.ReadIncomplete(root)
	switch {
	case err != nil || errStopped != nil:
		return cmp.Or(err, errStopped)
	case len(earlier.Partitions) > 0 && whole:
		o.Volume = cmp.Or(o.Volume, earlier.Volume)
		o.As = cmp.Or(o.As, earlier.As)
	case o.Older && whole:
		o.Volume = cmp.Or(o.Volume, id.Name)
	case known && !whole: // .tierfs/volume is damaged
	case len(names) > 0 || known:
		return fmt.Errorf("%s is not empty: it contains %s; restore into an empty directory, or add "+
			"--older if this one is an older state of the volume, from a snapshot or a backup, or if files were removed from it",
			dir, abbreviate(append(names, backing.StateDir)))
	}
	return nil
}
