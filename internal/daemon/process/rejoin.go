package process

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
)

// rejoinInterval is how often a restarted unit checks whether its daemon has a new supervisor.
const rejoinInterval = 50 * time.Millisecond

// rejoinUnit handles the restart of a unit whose daemon still serves the mount. That happens when a
// supervisor that has replaced systemd dies. The daemon starts another supervisor, but only the
// unit's main process, which is now this one, may tell systemd about it.
//
// rejoinUnit returns nil if there is no such daemon, and the caller must mount. Otherwise it makes
// the new supervisor the main process, and returns the error with which this process must exit.
func (p *process) rejoinUnit(ctx context.Context, keeper *supervisor.Keeper, mountpoint string, log *slog.Logger) error {
	if keeper.Has(KeptControl) { // the socket is that of a dead daemon, so a request would hang
		return nil
	}
	pid, found := p.unitSupervisor(ctx, mountpoint)
	if !found {
		return nil
	}

	log.Info("the daemon still serves the mount; its supervisor becomes the unit's main process", "pid", pid)
	keeper.ResignAsMain(pid)

	// systemd ignores this status once it has another main process. If the supervisor has died
	// before that, the failure makes systemd restart the unit again.
	return &human.ChildError{Status: 1}
}

// unitSupervisor returns the supervisor process of a mount that a daemon of this unit serves. It
// waits while the daemon is starting that process.
func (p *process) unitSupervisor(ctx context.Context, mountpoint string) (pid int, found bool) {
	client, subpath, err := admin.Connect(p.RunDir, mountpoint)
	if err != nil || subpath != "" {
		return 0, false
	}

	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	for {
		s, err := client.Status(ctx, false)
		if err != nil || !inOwnCgroup(s.PID) {
			return 0, false // mounting replaces a dead mount, and refuses any other
		}
		if s.Supervisor.Kind == string(supervisor.Process) && inOwnCgroup(s.Supervisor.PID) {
			return s.Supervisor.PID, true
		}
		if !clock.Sleep(ctx, rejoinInterval) {
			return 0, false
		}
	}
}

// inOwnCgroup reports whether a process exists and is in this process's cgroup, and so in its unit.
func inOwnCgroup(pid int) bool {
	ours, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return false
	}
	theirs, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return err == nil && bytes.Equal(ours, theirs)
}
