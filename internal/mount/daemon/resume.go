package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/format/session"
	"github.com/tierfs/tierfs/mountinfo"
)

// A supervisor process gives up when no daemon can serve the mount, and closing its descriptors
// ends the mount. systemd instead keeps the descriptors and restarts the daemon forever, while
// processes that use the mount block and cannot be killed. Under systemd, the daemon therefore
// aborts such a mount itself and creates a new one.

// maxStarts is how many daemons in a row may die before they complete a takeover.
const maxStarts = 5

// resume serves the mount whose descriptors systemd keeps. aborted is true if no daemon can take
// over the mount, and resume has aborted it.
func (p *process) resume(ctx context.Context, keeper *holder.Keeper, log *slog.Logger) (aborted bool, err error) {
	starts, err := countStart(keeper)
	switch {
	case err != nil:
		return false, err
	case starts > maxStarts:
		err = fmt.Errorf("%d daemons in a row died before they had taken the mount over", maxStarts)
	default:
		err = p.serveKept(ctx, keeper, log)
		if !errors.Is(err, fs.ErrCannotTakeOver) && !errors.Is(err, session.ErrVersion) &&
			!errors.Is(err, session.ErrDamaged) {
			return false, err
		}
	}
	return true, abortMount(keeper, err, log)
}

// countStart increments and returns the number of daemon startups since the last successful one.
// The counter is stored as the size of a memfd.
func countStart(keeper *holder.Keeper) (int64, error) {
	f, err := keptMemfd(keeper, keptStarts)
	if errors.Is(err, holder.ErrFull) { // versions before 0.8.0 did not store the counter in advance
		return 1, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size() + 1, f.Truncate(info.Size() + 1)
}

// keptMemfd returns the named memfd that systemd or the supervisor keeps. It creates an empty memfd
// if there is none.
func keptMemfd(keeper *holder.Keeper, name string) (*os.File, error) {
	if fd, ok := keeper.Take(name); ok {
		return os.NewFile(uintptr(fd), name), nil
	}
	f, err := newMemfd(name, nil)
	if err != nil {
		return nil, err
	}
	if err := keeper.Put(name, int(f.Fd())); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// resetStarts resets the counter of countStart. It stores a missing counter now, because open but
// unlinked files may fill the supervisor's store before the next crash.
func resetStarts(keeper *holder.Keeper) error {
	f, err := keptMemfd(keeper, keptStarts)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(0), f.Close())
}

// abortMount ends a mount that no daemon can take over. System calls that are blocked in the mount
// fail.
func abortMount(keeper *holder.Keeper, why error, log *slog.Logger) error {
	c, err := settingsOf(keeper, keptSettings)
	if err != nil {
		return err
	}
	point := c.Mount.Mountpoint
	log.Error("the takeover failed, so tierfs recreates the mount; programs that use the mount get errors and must be restarted", "mountpoint", point, "err", why, alert.Event())
	m, ok, err := mountinfo.At(point)
	if err != nil {
		return err
	}
	if ok && m.Type == mountinfo.FSType {
		// MNT_FORCE aborts the FUSE connection even if the mount is in use, so EBUSY is expected.
		if err := unix.Unmount(m.Point, unix.MNT_FORCE|unix.UMOUNT_NOFOLLOW); err != nil && err != unix.EBUSY {
			return fmt.Errorf("force the unmount of %s: %w", m.Point, err)
		}
	}
	return keeper.DropAll()
}
