package process

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/metrics/alert"
)

// A supervisor process gives up when no daemon can serve the mount, and closing its descriptors
// ends the mount. systemd instead keeps the descriptors and restarts the daemon forever, while
// processes that use the mount block and cannot be killed. Under systemd, the daemon therefore
// aborts such a mount itself and creates a new one, at the latest after [supervisor.TakeoverTimeout].

// maxStarts is how many daemons in a row may die before they complete a takeover.
const maxStarts = 5

// resume serves the mount whose descriptors systemd keeps. aborted is true if no daemon can take
// over the mount, and resume has aborted it.
func (p *process) resume(ctx context.Context, keeper *supervisor.Keeper, log *slog.Logger) (aborted bool, err error) {
	starts, first, err := countStart(keeper)
	switch {
	case err != nil:
		return false, err
	case starts > maxStarts:
		err = fmt.Errorf("%d daemons in a row died before they had taken the mount over", maxStarts)
	default:
		p.giveUp = time.AfterFunc(supervisor.TakeoverTimeout-time.Since(first), func() { abortAndDie(keeper, log) })
		err = p.serveKept(ctx, keeper, log)
		p.giveUp.Stop()
		if !errors.Is(err, fs.ErrCannotTakeOver) && !errors.Is(err, session.ErrVersion) &&
			!errors.Is(err, session.ErrDamaged) {
			return false, err
		}
	}
	return true, abortMount(keeper, err, log)
}

// abortAndDie ends a takeover that hangs. systemd then starts a process that mounts again.
func abortAndDie(keeper *supervisor.Keeper, log *slog.Logger) {
	why := fmt.Errorf("no daemon has taken the mount over within %v", supervisor.TakeoverTimeout)
	if err := abortMount(keeper, why, log); err != nil {
		log.Error("cannot abort the mount", "err", err, alert.Event())
	}
	_ = unix.Kill(os.Getpid(), unix.SIGKILL)
}

// countStart increments and returns the number of daemon startups since the last successful one, and
// returns the time of the first of them. They are stored as the size and the mtime of a memfd.
func countStart(keeper *supervisor.Keeper) (starts int64, first time.Time, err error) {
	first = time.Now()
	f, err := keptMemfd(keeper, keptStarts)
	if errors.Is(err, supervisor.ErrFull) { // the mount must not end for lack of a counter
		return 1, first, nil
	}
	if err != nil {
		return 0, first, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return 0, first, err
	}
	if info.Size() > 0 {
		first = info.ModTime()
	}

	if err := f.Truncate(info.Size() + 1); err != nil {
		return 0, first, err
	}
	return info.Size() + 1, first, os.Chtimes(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), first, first)
}

// resetStarts resets the counter of countStart. It stores a missing counter now, because open but
// unlinked files may fill the supervisor's store before the next crash.
func resetStarts(keeper *supervisor.Keeper) error {
	f, err := keptMemfd(keeper, keptStarts)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(0), f.Close())
}

// abortMount ends a mount that no daemon can take over. System calls that are blocked in the mount
// fail.
func abortMount(keeper *supervisor.Keeper, why error, log *slog.Logger) error {
	c, err := settingsOf(keeper, keptSettings)
	if err != nil {
		return err
	}
	point := c.Mount.Mountpoint
	log.Error("the takeover failed, so tierfs recreates the mount; programs that use the mount get errors and must be restarted", "mountpoint", point, "err", why, alert.Event())
	if err := mountinfo.Abort(point); err != nil {
		return err
	}
	return keeper.DropAll()
}
