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

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/mount/background"
	"github.com/tierfs/tierfs/internal/mount/logging"
)

// gcPercent is the default of GOGC. It is low because each cold read needs a buffer of up to 1 MiB,
// and memory that tierfs uses is unavailable to the broker's page cache.
const gcPercent = 25

// MinProcs is the lowest default of GOMAXPROCS. Most threads are blocked in the kernel, waiting for
// the next request. Unless another P is idle, the runtime takes the P away from such a thread, and
// has to hand it back for each request.
const MinProcs = 8

// serveKept serves with the settings that the supervisor has kept.
func (p *process) serveKept(ctx context.Context, keeper *holder.Keeper, log *slog.Logger) error {
	c, err := settingsOf(keeper)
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
func (p *process) serve(ctx context.Context, keeper *holder.Keeper, c *config.Config, log *slog.Logger) error {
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
	d, err := p.startDaemon(starting, keeper, c, log)
	close(started)
	<-watched
	if err != nil {
		return err
	}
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
	beats.Go(func() { d.sendHeartbeats(beating) })
	defer beats.Wait()
	defer close(beating)
	lost, done := d.keeper.Lost(), ctx.Done()
	if d.keeper.Kind() == holder.None { // the supervisor died before Lost could report it
		none := make(chan struct{})
		close(none)
		lost = none
	}
	var again, unmount <-chan time.Time
	stop := stopRequest{d: d}
	stopWatching := d.watch()
	for {
		select {
		case <-signals:
			unmount = stop.try()
		case <-hangups:
			beats.Go(d.hangup)
		case <-unmount:
			unmount = stop.try()
		case <-done:
			unmount = stop.try()
			done = nil
		case <-lost:
			d.log.Warn("the supervisor has died; starting a new one")
			again = d.replaceSupervisor()
			lost = d.keeper.Lost()
		case <-again:
			again = d.replaceSupervisor()
			lost = d.keeper.Lost()
		case u := <-d.upgrades:
			u.failed <- d.execute(u)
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
		"volume", d.volume.Identity().ID, "store", d.conn.Location, "monitoring", d.admin.Address(), "writes", d.writes.mode}
	if d.takeover {
		word = "took the mount over"
		args = append(args, "takeovers", d.table.Takeovers())
	}
	if d.writes.why != "" {
		args = append(args, "because", d.writes.why)
	}
	if err := d.keeper.WatchStore(); err != nil {
		d.log.Warn("tierfs will not notice if systemd closes its file descriptor store", "err", err)
	}
	// systemd's watchdog keeps running during an upgrade, and the next heartbeat could be too late.
	d.notifySupervisor("a heartbeat", d.keeper.Beat)
	d.notifySupervisor("ready", d.keeper.Ready)
	if err := resetStarts(d.keeper); err != nil {
		d.log.Warn("cannot reset the count of failed daemon startups", "err", err)
	}
	d.log.Info(word, args...)
}

// sendHeartbeats sends heartbeats to the supervisor until quit is closed. It takes the locks of the
// in-memory tables before each heartbeat, so a deadlock stops the heartbeats but a hung store or
// disk does not.
func (d *daemon) sendHeartbeats(quit <-chan struct{}) {
	for {
		every := d.keeper.BeatEvery() // a new supervisor may use another interval
		if every <= 0 {
			every = supervisorBackoff
		}
		select {
		case <-quit:
			return
		case <-time.After(every):
		}
		d.server.Alive()
		d.notifySupervisor("a heartbeat", d.keeper.Beat)
	}
}

// alive acquires and releases the volume's locks, so it blocks if they are deadlocked.
func (d *daemon) alive() {
	d.volume.Ping()
	if d.step != nil {
		d.step("alive")
	}
}

func (d *daemon) notifySupervisor(what string, send func() error) {
	if err := send(); err != nil {
		d.log.Warn("cannot notify the supervisor", "what", what, "err", err)
	}
}

// supervisorBackoff is how long a daemon without a supervisor waits before it retries.
const supervisorBackoff = 5 * time.Second

// replaceSupervisor starts a new supervisor after the old one has died. If that fails, the daemon
// continues to serve, but the mount would not survive its death. The returned channel then fires
// when it is time to retry.
func (d *daemon) replaceSupervisor() (again <-chan time.Time) {
	err := d.keeper.Adopt([]string{os.Args[0], "holder"}, d.options.Environ)
	switch {
	case err == nil:
		d.log.Info("started a new supervisor", "pid", d.keeper.PID())
	case !errors.Is(err, holder.ErrStopping):
		d.log.Error("there is no supervisor: if this process dies, the mount fails", "err", err)
		return time.After(supervisorBackoff)
	}
	return nil
}

// end closes all components after the unmount. If the server has failed and the mount still exists,
// end returns the error and changes nothing, as a crash would, and the supervisor starts the next
// daemon.
func (d *daemon) end() error {
	if err := d.server.Err(); err != nil {
		return err
	}
	d.notifySupervisor("stopping", d.keeper.Stopping)
	d.ended = true
	stopped := d.closeLast() // stops the background loops, which must no longer use the volume
	d.decommission()
	if err := errors.Join(stopped, d.close(), d.stillMounted(), d.dropKept()); err != nil {
		return err
	}
	d.log.Info("unmounted", "mountpoint", d.cfg.Mount.Mountpoint)
	return nil
}

// closeLast closes the component that was opened last.
func (d *daemon) closeLast() error {
	last := len(d.closers) - 1
	f := d.closers[last]
	d.closers = d.closers[:last]
	return f()
}

// dropKept removes all descriptors from the supervisor.
func (d *daemon) dropKept() error {
	var errs []error
	for _, name := range d.keeper.Names() {
		errs = append(errs, d.keeper.Drop(name))
	}
	return errors.Join(errs...)
}

// inherit returns the named descriptor that the supervisor has kept. It fails if there is none.
func inherit(keeper *holder.Keeper, name string) (int, error) {
	fd, ok := keeper.Take(name)
	if !ok {
		return -1, fmt.Errorf("the previous daemon did not hand over %q; unmount, and mount again", name)
	}
	return fd, nil
}
