package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/logging"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Options is the environment of a process that serves or supervises a mount.
type Options struct {
	Version string    // of this binary
	RunDir  string    // has the control sockets
	Environ []string  // for reloads and for child processes
	Stderr  io.Writer // receives the log

	// Starter is told when the mount serves reads. It must not be nil.
	Starter *Starter
	// Start mounts, or takes over the mount whose descriptors the keeper has. Its context ends if a
	// signal aborts the startup.
	Start func(context.Context, Env, *config.Config) (*Daemon, error)
}

// process is the state of this process that exists before a daemon has started.
type process struct {
	Options
	level  slog.LevelVar
	advice atomic.Pointer[human.Advice]
	cores  int // the CPU cores that the process may use, before serve raises GOMAXPROCS
	// giveUp aborts a mount that systemd keeps, unless this process takes it over first. It may be nil.
	giveUp *time.Timer
}

func newProcess(o Options) (*process, *slog.Logger) {
	nameThreads()
	p := &process{Options: o, cores: min(runtime.GOMAXPROCS(0), runtime.NumCPU())}
	return p, alert.Watch(logging.NewWithAdvice(o.Stderr, &p.level, &p.advice))
}

// Serve runs the daemon that a supervisor has started, and returns when the mount is gone.
func Serve(ctx context.Context, o Options) (err error) {
	p, log := newProcess(o)
	keeper, err := supervisor.Connect(os.Getenv)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, keeper.Close()) }()
	p.Starter.Inherit(keeper)
	return p.serveKept(ctx, keeper, log)
}

// Supervise runs the supervisor that a daemon has started because the previous supervisor died.
func Supervise(ctx context.Context, o Options) error {
	_, log := newProcess(o)
	h, err := supervisor.Inherit(os.Getenv)
	if err != nil {
		return err
	}
	h.Args = []string{os.Args[0], "daemon"}
	h.Env = o.Environ
	h.Hang = heartbeatTimeout
	h.Log = log
	return supervise(ctx, h)
}

// Mount mounts with the given settings, and returns when the mount is gone. The calling process
// becomes the supervisor of a daemon, or the daemon itself if systemd keeps its descriptors.
func Mount(ctx context.Context, in config.Input, o Options) (err error) {
	p, log := newProcess(o)
	getenv := os.Getenv
	if p.Starter.Waiting() {
		getenv = func(string) string { return "" } // systemd tracks the parent command, not this process
	}
	if getenv("FDSTORE") != "" {
		if err := supervisor.FlushIO(); err != nil {
			return err
		}
	}
	outer := getenv("NOTIFY_SOCKET") // Connect removes the variable
	keeper, err := supervisor.Connect(getenv)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, keeper.Close()) }()
	if keeper.Has(KeptFuse) { // the mount exists: paths lead into it, so the settings are not resolved again
		if aborted, err := p.resume(ctx, keeper, log); !aborted || err != nil {
			return err
		}
	}
	if files := p.takeFromStandby(in); files != nil {
		return p.superviseFiles(ctx, files, outer, log)
	}
	c, from, err := p.mountSettings(in, log)
	if err != nil {
		return err
	}
	if c.Mount.Sidecar {
		if err := prepareSidecar(c, p.Environ, log); err != nil {
			return err
		}
	}
	if p.Starter.Waiting() {
		if err := os.Chdir("/"); err != nil { // do not keep the file system of the user's directory busy
			return err
		}
	}
	preflight.WarnOfCachePath(c, log)
	if keeper.Kind() != supervisor.Systemd {
		return p.runSupervisor(ctx, c, from, outer, log)
	}
	if err := p.rejoinUnit(ctx, keeper, c.Mount.Mountpoint, log); err != nil {
		return err
	}
	origin, err := from.memfd()
	if err != nil {
		return err
	}
	defer origin.Close()
	if err := errors.Join(keepSettings(keeper, keptSettings, c), keeper.Put(keptOrigin, int(origin.Fd()))); err != nil {
		return err
	}
	return p.serve(ctx, keeper, c, log)
}

// mountSettings loads and checks the settings of a new mount, and returns them with their origin.
func (p *process) mountSettings(in config.Input, log *slog.Logger) (*config.Config, settingsOrigin, error) {
	var from settingsOrigin
	c, err := settings.Load(in)
	if err != nil {
		return nil, from, err
	}
	logging.SetLevel(&p.level, c)
	settings.LogSuspect(log, c)
	if from, err = originOf(in, c); err != nil {
		return nil, from, err
	}
	if err := c.Resolve(); err != nil {
		return nil, from, human.Usage(err)
	}
	if err := c.CheckStore(); err != nil {
		return nil, from, human.Usage(fmt.Errorf("%w%s", err, missingStoreHint(c)))
	}
	if os.Geteuid() != 0 {
		return nil, from, fmt.Errorf("%s: only root can mount; run this command as root", c.Mount.Source)
	}
	return c, from, nil
}

// missingStoreHint returns the likely reason why a mount command names no store, or "".
func missingStoreHint(c *config.Config) string {
	if c.Store.Backend != "" {
		return ""
	}
	if _, subpath, err := mountinfo.Find(c.Mount.Mountpoint); err == nil && subpath == "" {
		return "; note that " + c.Mount.Mountpoint + " is already mounted"
	}
	if c.Mount.Source == c.Mount.Mountpoint {
		return ""
	}
	return fmt.Sprintf("; %s was taken as DIR, so write fs:%[1]s if it is the store", c.Mount.Source)
}

// nameThreads renames the threads that the kernel has named after /proc/self/exe or /proc/self/fd/N,
// so that top, pgrep and perf show tierfs. A new thread inherits the name of its creator. A failure
// affects only those tools.
func nameThreads() {
	paths, _ := filepath.Glob("/proc/self/task/*/comm") // the pattern is valid
	for _, path := range paths {
		name, err := os.ReadFile(path)
		if rest := strings.Trim(string(name), "0123456789\n"); err == nil && (rest == "" || rest == "exe") {
			_ = os.WriteFile(path, []byte("tierfs"), 0)
		}
	}
}
