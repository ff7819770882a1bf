package daemon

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
	"github.com/tierfs/tierfs/internal/daemon/background"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
)

// Names of the descriptors that outlive a daemon. Package fs has more, for unlinked files.
const (
	keptSettings   = "settings" // memfd with the effective settings, as TOML
	keptBackingDir = "source"   // the backing directory, locked
	keptLock       = "lock"     // .tierfs/lock, locked
	keptCache      = "cache"    // the chunk cache's directory, locked
	keptTable      = "table"    // a session.Table
	keptFuse       = "fuse"     // the FUSE connection
	keptControl    = "control"  // the listening control socket
	// keptMonitoring is the listener of admin.listen. It is kept so that no other process
	// can take the address between two daemons.
	keptMonitoring = "monitoring"
	keptStarts     = "starts"     // see countStart
	keptWhy        = "why"        // memfd with the reason why systemd is not the supervisor
	keptWritesWhy  = "writes-why" // memfd with the reason why the mount writes through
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
		files[background.KeptName] = p.Starter.Detach()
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

// keepSettings passes settings to the supervisor, which keeps them under a name for later daemons.
func keepSettings(keeper *supervisor.Keeper, name string, c *config.Config) error {
	return keepText(keeper, name, c.Encode())
}

// keepText passes a memfd with the given content to the supervisor.
func keepText(keeper *supervisor.Keeper, name string, content []byte) error {
	f, err := newMemfd(name, content)
	if err != nil {
		return err
	}
	defer f.Close()
	return keeper.Put(name, int(f.Fd()))
}

// settingsOf reads the settings that the supervisor keeps under a name.
func settingsOf(keeper *supervisor.Keeper, name string) (*config.Config, error) {
	fd, ok := keeper.Take(name)
	if !ok {
		return nil, errors.New("this command is internal to tierfs; use `tierfs mount`")
	}
	defer unix.Close(fd)
	return loadSettings(fd)
}

func loadSettings(fd int) (*config.Config, error) {
	return config.Load(config.Input{File: fmt.Sprintf("/proc/self/fd/%d", fd)})
}

// newMemfd returns a memfd with the given content.
func newMemfd(name string, content []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("tierfs-"+name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("memfd_create: %w", err)
	}
	f := os.NewFile(uintptr(fd), name)
	if _, err := f.WriteAt(content, 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
