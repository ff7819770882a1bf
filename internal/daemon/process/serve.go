package process

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/logging"

	"golang.org/x/sys/unix"
)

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
	advice := storeconn.Advice(c, human.Flag("--config", ConfigFileOf(keeper)))
	p.advice.Store(&advice)
	link := &supervisorLink{keeper: keeper, environ: p.Environ, log: log}
	env := Env{
		Options: p.Options, Keeper: keeper, Log: log, Level: &p.level, Cores: p.cores,
		Step: crashHook(p.Environ, p.Stderr, keeper.PID()), link: link,
	}
	d, err := p.Start(starting, env, c)
	if p.giveUp != nil {
		p.giveUp.Stop()
	}
	close(started)
	<-watched
	if err != nil {
		return advice.CompleteError(err)
	}
	keeper.UseStandby(standbyAddress(c, p.Environ))
	d.reportStarted(link)
	if err := p.Starter.Ready(keeper); err != nil {
		log.Warn("the supervisor keeps a file descriptor that is no longer needed", "name", keptStarter, "err", err)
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
	return d.wait(ctx, link, signals, hangups)
}

// wait handles signals, upgrades and the loss of the supervisor until the mount is gone.
func (d *Daemon) wait(ctx context.Context, l *supervisorLink, signals, hangups <-chan os.Signal) error {
	beating := make(chan struct{})
	var beats sync.WaitGroup // also tracks reloads on SIGHUP
	beats.Go(func() { l.sendHeartbeats(beating, d.Server.Alive) })
	defer beats.Wait()
	defer close(beating)
	lost, done := l.keeper.Lost(), ctx.Done()
	if l.keeper.Kind() == supervisor.None { // the supervisor died before Lost could report it
		none := make(chan struct{})
		close(none)
		lost = none
	}
	var again, unmount <-chan time.Time
	stop := stopRequest{unmount: d.Unmount, log: l.log}
	stopWatching := d.Watch()
	for {
		select {
		case <-signals:
			unmount = stop.try()
		case <-hangups:
			beats.Go(d.Reload)
		case <-unmount:
			unmount = stop.try()
		case <-done:
			unmount = stop.try()
			done = nil
		case <-lost:
			l.log.Warn("the supervisor has died; starting a new one")
			again = l.replace()
			lost = l.keeper.Lost()
		case <-again:
			again = l.replace()
			lost = l.keeper.Lost()
		case u := <-d.Upgrader.requests:
			u.failed <- d.Upgrader.execute(u)
		case <-d.Server.Failed():
			stopWatching()
			return d.End()
		case <-d.Server.Done():
			stopWatching()
			return d.End()
		}
	}
}

// reportStarted notifies the supervisor or systemd that the mount serves reads, and logs it.
func (d *Daemon) reportStarted(l *supervisorLink) {
	message, args := d.Describe()
	l.verify()
	// systemd's watchdog keeps running during an upgrade, and the next heartbeat could be too late.
	l.notify("a heartbeat", l.keeper.Beat)
	l.notify("ready", l.keeper.Ready)
	if err := resetStarts(l.keeper); err != nil {
		l.log.Warn("cannot reset the count of failed daemon startups", "err", err)
	}
	l.log.Info(message, args...)
}

// RaiseFileLimit raises the open file limit to the maximum, and warns if the maximum is low.
func RaiseFileLimit(log *slog.Logger) {
	limit, err := supervisor.RaiseFileLimit()
	switch {
	case err != nil:
		log.Warn("cannot raise the open file limit", "err", err)
	case limit < 65536:
		log.Warn("the open file limit is too low for a broker; raise LimitNOFILE", "limit", limit)
	}
}
