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
	"github.com/tierfs/tierfs/internal/session"
	"github.com/tierfs/tierfs/mountinfo"
)

// A holder process gives a mount up when no daemon can serve it, and the mount ends with its descriptors. A service manager keeps them and starts the
// next process for ever, while whoever uses the mount waits and cannot be killed. So there the daemon gives the mount up itself, and makes a new one.

// maxStarts is how many processes in a row may die before they have taken a mount over.
const maxStarts = 5

// resume serves the mount that the service manager keeps. givenUp means that nobody can take it over, and that it was ended.
func (p *process) resume(ctx context.Context, keep *holder.Keeper, log *slog.Logger) (givenUp bool, err error) {
	starts, err := countStart(keep)
	switch {
	case err != nil:
		return false, err
	case starts > maxStarts:
		err = fmt.Errorf("%d daemons in a row died before they had taken the mount over", maxStarts)
	default:
		err = p.serveKept(ctx, keep, log)
		if !errors.Is(err, fs.ErrCannotTakeOver) && !errors.Is(err, session.ErrVersion) && !errors.Is(err, session.ErrDamaged) {
			return false, err
		}
	}
	return true, giveUp(keep, err, log)
}

// countStart counts the starts since a process has last served the mount, with this one. The number is the size of a file in memory.
func countStart(keep *holder.Keeper) (int64, error) {
	f, err := keptMemory(keep, keptStarts)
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

// keptMemory returns a file in memory that the service manager or the holder keeps. It is empty if there was none.
func keptMemory(keep *holder.Keeper, name string) (*os.File, error) {
	if fd, ok := keep.Take(name); ok {
		return os.NewFile(uintptr(fd), name), nil
	}
	f, err := memory(name, nil)
	if err != nil {
		return nil, err
	}
	if err := keep.Put(name, int(f.Fd())); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// forgetStarts makes countStart begin again.
func forgetStarts(keep *holder.Keeper) error {
	fd, ok := keep.Take(keptStarts)
	if !ok {
		return nil
	}
	return errors.Join(unix.Ftruncate(fd, 0), unix.Close(fd))
}

// giveUp ends a mount that nobody can take over. Whoever waits in it gets an error.
func giveUp(keep *holder.Keeper, why error, log *slog.Logger) error {
	c, err := settingsOf(keep)
	if err != nil {
		return err
	}
	point := c.Mount.Mountpoint
	log.Error("the takeover failed, so tierfs recreates the mount; programs that use the mount get errors and must be restarted", "mountpoint", point, "err", why)
	m, ok, err := mountinfo.At(point)
	if err != nil {
		return err
	}
	if ok && m.Type == mountinfo.FSType {
		// With MNT_FORCE the kernel ends the connection even if the mount is in use, which is the usual error.
		if err := unix.Unmount(m.Point, unix.MNT_FORCE|unix.UMOUNT_NOFOLLOW); err != nil && err != unix.EBUSY {
			return fmt.Errorf("force the unmount of %s: %w", m.Point, err)
		}
	}
	var errs []error
	for _, name := range keep.Names() {
		errs = append(errs, keep.Drop(name))
	}
	return errors.Join(errs...)
}
