package process

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
)

// heartbeatTimeout is the time without a heartbeat after which the supervisor replaces a daemon.
const heartbeatTimeout = 30 * time.Second

// runSupervisor starts a daemon and restarts it whenever it dies, until the mount is gone. outer is
// the notification socket of a service manager, or "".
func (p *process) runSupervisor(ctx context.Context, c *config.Config, from settingsOrigin, outer string, log *slog.Logger) error {
	settings, err := newMemfd(keptSettings, c.Encode())
	if err != nil {
		return err
	}
	origin, err := from.memfd()
	if err != nil {
		return errors.Join(err, settings.Close())
	}
	return p.superviseFiles(ctx, map[string]*os.File{keptSettings: settings, keptOrigin: origin}, outer, log)
}

// superviseFiles is runSupervisor for the descriptors that the first daemon gets.
func (p *process) superviseFiles(ctx context.Context, files map[string]*os.File, outer string, log *slog.Logger) error {
	binary, err := os.Open("/proc/self/exe")
	if err != nil {
		return fmt.Errorf("open the tierfs binary: %w", err)
	}
	if p.Starter.Waiting() {
		files[keptStarter] = p.Starter.Detach()
	}
	return supervise(ctx, supervisor.Options{
		Binary: binary,
		Args:   []string{os.Args[0], "daemon"},
		Env:    p.Environ,
		Files:  files,
		Notify: outer,
		Hang:   heartbeatTimeout,
		Log:    log,
	})
}

// supervise runs the supervisor, and returns the exit status of the last daemon, which has logged
// the reason. SIGPIPE is ignored, because a closed log reader must not end the mount.
func supervise(ctx context.Context, o supervisor.Options) error {
	signal.Ignore(unix.SIGPIPE)
	defer signal.Reset(unix.SIGPIPE)
	status, err := supervisor.Supervise(ctx, o)
	if err != nil {
		return err
	}
	if status != 0 {
		return &human.ChildError{Status: status}
	}
	return nil
}
