package daemon

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/metrics/status"
)

// Headless is a daemon without a mount, sockets, a supervisor, and the loops that watch the host. It
// can therefore run in simulated time. Its caller takes the place of the kernel, and writes through.
type Headless struct {
	Volume *volume.Volume
	API    admin.Daemon   // cannot unmount, upgrade or reload
	Seeder seed.Automatic // may be nil

	d *daemon
}

// HeadlessOptions replace what is outside the process. See storeconn.Replace for the store.
type HeadlessOptions struct {
	Kafka []kgo.Opt // further options of the Kafka clients
	Files MountFiles
	// ShareWait is both waits of the sharing protocol, which have no setting. 0 selects the real ones.
	ShareWait time.Duration
	Log       *slog.Logger
}

// MountFiles changes files through the mount. The methods are the [volume.Options] of those names.
type MountFiles interface {
	Flush(ctx context.Context, path string, inode uint64) error
	Resize(ctx context.Context, path string, inode uint64, size int64) error
	WriteFile(ctx context.Context, path string, content []byte, like *unix.Stat_t) error
}

// StartHeadless takes the steps of [Start] that need no kernel.
func StartHeadless(ctx context.Context, c *config.Config, o HeadlessOptions) (_ *Headless, err error) {
	keeper, err := supervisor.Connect(func(string) string { return "" })
	if err != nil {
		return nil, err
	}
	d := newDaemon(process.Env{Keeper: keeper, Log: o.Log, Level: new(slog.LevelVar), Cores: 1}, c)
	defer func() { err = d.closeAfter(err) }()
	d.clock = clock.New(clock.Process())
	d.mountFiles = o.Files
	d.shareWait = o.ShareWait
	d.kafkaOptions = o.Kafka

	if err := d.openDiskAndStore(ctx); err != nil {
		return nil, err
	}
	if err := d.openClusterAndVolume(ctx); err != nil {
		return nil, err
	}
	if err := d.dir.restrict(d.volume); err != nil {
		return nil, err
	}
	if err := d.recordWriteMode(d.writes.why); err != nil {
		return nil, err
	}

	d.connect(func() string { return "" }, func() status.FailedReads { return status.FailedReads{} })
	d.closers.push(d.closeReporter)
	d.closers.push(d.runBackground())
	return &Headless{Volume: d.volume, API: &d.api, Seeder: d.seeder, d: d}, nil
}

// Stop does what follows an unmount.
func (h *Headless) Stop() error { return errors.Join(h.d.closeComponents(), h.d.keeper.Close()) }

func (d *daemon) closeReporter() error {
	d.api.Reporter.Wait()
	return nil
}
