package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/background"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/logging"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// gcPercent is the default of GOGC. It is low because each cold read needs a buffer of up to 1 MiB,
// and memory that tierfs uses is unavailable to the broker's page cache.
const gcPercent = 25

// MinProcs is the lowest default of GOMAXPROCS. Most threads are blocked in the kernel, waiting for
// the next request. Unless another P is idle, the runtime takes the P away from such a thread, and
// has to hand it back for each request.
const MinProcs = 8

// serveKept serves with the settings that the supervisor has kept.
func (p *process) serveKept(ctx context.Context, keeper *supervisor.Keeper, log *slog.Logger) error {
	c, err := startupSettings(keeper, log)
	if err != nil {
		return err
	}
	logging.SetLevel(&p.level, c)
	return p.serve(ctx, keeper, c, log)
}

// serve mounts, or takes over a mount, and serves it until it is unmounted.
//
// SIGTERM and SIGINT abort a startup. After the startup, they unmount as soon as the mount is not
// in use. SIGHUP reloads the settings. SIGPIPE is ignored, because a closed terminal or log reader
// must not end the mount.
func (p *process) serve(ctx context.Context, keeper *supervisor.Keeper, c *config.Config, log *slog.Logger) error {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(max(MinProcs, runtime.GOMAXPROCS(0)))
	}
	signals, hangups := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGTERM, unix.SIGINT)
	defer signal.Stop(signals)
	signal.Notify(hangups, unix.SIGHUP)
	defer signal.Stop(hangups)
	signal.Ignore(unix.SIGPIPE)
	defer signal.Reset(unix.SIGPIPE)
	starting, stop := context.WithCancel(ctx)
	defer stop()
	started, watched := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-signals:
			stop()
		case <-started:
		}
	}()
	advice := storeconn.Advice(c, human.Flag("--config", configFileOf(keeper)))
	p.advice.Store(&advice)
	d, err := p.startDaemon(starting, keeper, c, log)
	if p.giveUp != nil {
		p.giveUp.Stop()
	}
	close(started)
	<-watched
	if err != nil {
		return advice.CompleteError(err)
	}
	keeper.UseStandby(standbyAddress(c, p.Environ))
	d.reportStarted()
	if err := p.Starter.Ready(keeper); err != nil {
		log.Warn("the supervisor keeps a file descriptor that is no longer needed", "name", background.KeptName, "err", err)
	}
	if os.Getenv("GOGC") == "" { // not earlier: a growing heap would be collected too often
		debug.SetGCPercent(gcPercent)
	}
	if starting.Err() != nil { // the signal came too late to abort the startup
		select {
		case signals <- unix.SIGTERM: // wait handles it
		default: // a signal is already pending
		}
	}
	return d.wait(ctx, signals, hangups)
}

// wait handles signals, upgrades and the loss of the supervisor until the mount is gone.
func (d *daemon) wait(ctx context.Context, signals, hangups <-chan os.Signal) error {
	beating := make(chan struct{})
	var beats sync.WaitGroup // also tracks reloads on SIGHUP
	beats.Go(func() { d.supervisor.sendHeartbeats(beating, d.server.Alive) })
	defer beats.Wait()
	defer close(beating)
	lost, done := d.keeper.Lost(), ctx.Done()
	if d.keeper.Kind() == supervisor.None { // the supervisor died before Lost could report it
		none := make(chan struct{})
		close(none)
		lost = none
	}
	var again, unmount <-chan time.Time
	stop := stopRequest{unmount: d.api.unmounter.detach, log: d.log}
	stopWatching := d.watch()
	for {
		select {
		case <-signals:
			unmount = stop.try()
		case <-hangups:
			beats.Go(d.api.reloader.hangup)
		case <-unmount:
			unmount = stop.try()
		case <-done:
			unmount = stop.try()
			done = nil
		case <-lost:
			d.log.Warn("the supervisor has died; starting a new one")
			again = d.supervisor.replace()
			lost = d.keeper.Lost()
		case <-again:
			again = d.supervisor.replace()
			lost = d.keeper.Lost()
		case u := <-d.api.upgrader.requests:
			u.failed <- d.api.upgrader.execute(u)
		case <-d.server.Failed():
			stopWatching()
			return d.end()
		case <-d.server.Done():
			stopWatching()
			return d.end()
		}
	}
}

// reportStarted notifies the supervisor or systemd that the mount serves reads, and logs it.
func (d *daemon) reportStarted() {
	word, args := "mounted", []any{"mountpoint", d.cfg.Mount.Mountpoint, "source", d.cfg.Mount.Source,
		"volume", d.volume.Owner.Identity().ID, "store", d.conn.Location, "monitoring", d.admin.Address(), "writes", d.writes.mode}
	if d.takeover {
		word = "took the mount over"
		args = append(args, "takeovers", d.table.Takeovers())
	}
	if d.writes.why != "" {
		args = append(args, "because", d.writes.why)
	}
	d.supervisor.verify()
	// systemd's watchdog keeps running during an upgrade, and the next heartbeat could be too late.
	d.supervisor.notify("a heartbeat", d.keeper.Beat)
	d.supervisor.notify("ready", d.keeper.Ready)
	if err := resetStarts(d.keeper); err != nil {
		d.log.Warn("cannot reset the count of failed daemon startups", "err", err)
	}
	d.log.Info(word, args...)
}

// ready returns nil if the mount serves reads and is allowed to tier. A store that is unreachable,
// or has not confirmed the owner yet, does not make the mount unready, because the broker can still
// serve its clients.
func (d *daemon) ready() error {
	select {
	case <-d.server.Done():
		return errors.New("unmounted")
	default:
	}
	if err := d.volume.Owner.Err(); errors.Is(err, ownership.ErrNotOwner) {
		return fmt.Errorf("uploads, evictions and deletions are suspended: %w; `tierfs status` shows the fix", err)
	}
	return nil
}

// checkLiveness acquires and releases the volume's locks, so it blocks if they are deadlocked.
func (d *daemon) checkLiveness() {
	d.volume.Ping()
	if d.step != nil {
		d.step("alive")
	}
}
