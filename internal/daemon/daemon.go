package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/fs/pagecache"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/lifecyclewatch"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/daemon/writebackguard"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/linux/diskwatch"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// daemon opens the components of one mount, connects them, and closes them in reverse order.
type daemon struct {
	env      process.Env
	cfg      *config.Config // the same as settings.initial
	settings *liveSettings
	log      *slog.Logger
	registry *prometheus.Registry
	metrics  *metrics.Metrics
	access   rootAccess

	// [Headless] replaces these.
	clock        *clock.Clock
	mountFiles   MountFiles
	kafkaOptions []kgo.Opt
	shareWait    time.Duration

	keeper         *supervisor.Keeper
	takeover       bool // this process took over a running mount
	ended          bool // the mount is gone
	decommissioned bool // the volume was removed from the store

	// open sets these fields.
	sysWasReadOnly bool
	flusher        *pagecache.Flusher
	guardFlusher   *pagecache.Flusher // the guard's own, so that it never waits for another file's fsync
	switchFlusher  *pagecache.Flusher // the same for the switches of Kafka's descriptors
	memory         *memoryLimit
	pacers         pacers
	dir            *backingDir
	table          *session.Table
	conn           *storeconn.Conn
	kafka          *clusterwatch.Watcher   // nil without kafka.bootstrap_servers
	cluster        *writebackguard.Cluster // nil unless Kafka decides the write mode
	replicas       *writebackguard.Monitor // nil if cluster is
	guard          *writebackguard.Guard   // nil if cluster is, or without the write-back cache
	rules          *settings.Rules
	setAside       func() []string // lists the directories of repaired offset gaps
	cache          *chunkcache.Cache
	compressor     *compressor
	volume         *volume.Volume
	autoSeeder     *replicaseed.Seeder   // may be nil
	follower       *replicaseed.Follower // may be nil
	seeder         seed.Automatic        // the one of these two that is set, or nil
	admin          *admin.Server
	server         *fs.Server
	writes         writeMode
	maxDirty       int64 // cap on dirty bytes; 0 in write-through mode

	// connect sets these fields, before the control socket responds.
	risks      *riskTracker
	lifecycle  *lifecyclewatch.Monitor
	background *upload.Background
	manifests  *upload.Manifests
	backup     *backup.Backup // may be nil
	backupSent atomic.Int64   // bytes
	disk       diskwatch.Watchdog
	topics     *topicRules
	recovery   *recoveryTester
	api        controlAPI

	closers closerStack
}

// Start implements [process.Options.Start].
func Start(ctx context.Context, env process.Env, c *config.Config) (*process.Daemon, error) {
	d, err := open(ctx, env, c)
	if err != nil {
		return nil, err
	}
	return &process.Daemon{
		Server: d.server, Upgrader: d.api.Upgrader, Describe: d.describe, Watch: d.watch,
		Reload: d.api.reloader.hangup, Unmount: d.api.unmounter.detach, End: d.end,
	}, nil
}

// open mounts, or takes over a running mount.
//
// A failed mount leaves the backing directory unchanged. Nothing is written until the settings, the
// backing directory and (at a volume's first mount) the store have been checked, and later changes
// are undone. After a failed takeover, the supervisor keeps all descriptors for the next daemon.
func open(ctx context.Context, env process.Env, c *config.Config) (_ *daemon, err error) {
	d := newDaemon(env, c)
	defer func() { err = d.closeAfter(err) }()
	d.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	if err := d.openDiskAndStore(ctx); err != nil {
		return nil, err
	}
	process.RaiseFileLimit(d.log) // its warning would distract from a refusal of the directory
	if err := d.openClusterAndVolume(ctx); err != nil {
		return nil, err
	}
	if err := d.listen(); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil && !d.takeover {
		return nil, fmt.Errorf("stopped while starting: %w", err)
	}
	if err := d.mount(ctx); err != nil {
		return nil, err
	}

	d.killEarlyBroker()
	d.warnOfRelabeling("/proc/self/mountinfo")
	d.serve()
	return d, nil
}

// newDaemon returns a daemon that has opened nothing yet.
func newDaemon(env process.Env, c *config.Config) *daemon {
	d := &daemon{
		env: env, cfg: c, settings: &liveSettings{initial: c}, log: env.Log, keeper: env.Keeper, takeover: env.Keeper.Has(process.KeptFuse),
		clock: clock.New(clock.System), registry: prometheus.NewRegistry(),
	}
	d.rules = settings.NewRules(d.settings.current)
	d.sysWasReadOnly = preflight.SysReadOnly()

	d.flusher = pagecache.New(c.Mount.Mountpoint, env.Environ)
	d.closers.push(d.flusher.Close)
	d.guardFlusher = pagecache.New(c.Mount.Mountpoint, env.Environ)
	d.closers.push(d.guardFlusher.Close)
	d.switchFlusher = pagecache.New(c.Mount.Mountpoint, env.Environ)
	d.closers.push(d.switchFlusher.Close)
	d.mountFiles = d.flusher

	d.metrics = metrics.New(d.registry)
	d.pacers.backing = diskpacer.New(d.metrics.BackgroundDisk)
	d.pacers.apply(d.cfg)
	return d
}

// closeAfter undoes a startup that has ended with an error, and returns all errors.
func (d *daemon) closeAfter(err error) error {
	if err == nil {
		return nil
	}
	err = errors.Join(err, d.closers.closeAll())
	if d.takeover {
		return err
	}
	return errors.Join(err, d.keeper.DropAll())
}

// openDiskAndStore opens the backing directory and the store.
func (d *daemon) openDiskAndStore(ctx context.Context) (err error) {
	if err := d.checkCommandConfig(); err != nil {
		return err
	}
	d.memory, err = findMemoryLimit(d.takeover, d.log)
	if err != nil {
		return err
	}
	if err := d.openBackingDir(); err != nil {
		return err
	}

	volume := storeconn.Volume{Root: d.dir.FD, Known: d.dir.Known, Takeover: d.takeover}
	d.conn, err = storeconn.Connect(ctx, d.cfg, volume, d.metrics, d.log)
	if err != nil {
		return err
	}
	d.closers.push(d.conn.Close)
	d.conn.ReadAhead.SetSize(settings.SequentialMemory(d.cfg, d.memory.atStart))
	d.dir.location = d.conn.Location
	return nil
}

// openClusterAndVolume must follow openDiskAndStore.
func (d *daemon) openClusterAndVolume(ctx context.Context) error {
	d.kafka = d.newKafkaWatcher()
	d.cluster = d.newCluster()
	if err := d.openVolume(ctx); err != nil {
		return err
	}
	d.watchNewReplicas()
	return nil
}

// openBackingDir opens the backing directory and the session table, or inherits them from the
// previous daemon.
func (d *daemon) openBackingDir() (err error) {
	var opened *preflight.BackingDir
	if d.takeover {
		opened, err = inheritBackingDir(d.keeper)
	} else {
		opened, err = preflight.Open(d.cfg, d.log)
	}
	if err != nil {
		return err
	}
	d.dir = &backingDir{BackingDir: opened, cfg: d.cfg, log: d.log}
	d.closers.push(d.releaseBackingDir)
	d.table, err = d.openTable()
	if err != nil {
		return err
	}
	d.closers.push(d.table.Close)
	if d.takeover {
		return nil
	}
	return errors.Join(d.keeper.Put(process.KeptBackingDir, d.dir.FD), d.keeper.Put(process.KeptTable, d.table.FD()))
}

func (d *daemon) openTable() (*session.Table, error) {
	if !d.takeover {
		return session.NewTable()
	}
	fd, err := process.Inherit(d.keeper, process.KeptTable)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd) // OpenTable duplicates it
	return session.OpenTable(fd)
}

// openVolume opens the chunk cache and the volume.
func (d *daemon) openVolume(ctx context.Context) error {
	if !d.takeover {
		if err := d.dir.prepare(); err != nil {
			return err
		}
	}
	if err := d.openKeys(ctx); err != nil {
		return err
	}
	if err := d.repairGaps(ctx); err != nil {
		return err
	}
	dir, err := d.openCacheDir()
	if err != nil {
		return err
	}
	d.closers.push(func() error { return unix.Close(dir) })
	d.cache, err = d.openCache(dir)
	if err != nil {
		return err
	}
	d.closers.push(d.closeCache)
	d.volume, err = d.openVolumeDir(ctx)
	if err != nil {
		return err
	}
	d.closers.push(d.volume.Close)
	series := d.volume.Stamps.Inherit(d.table.StampSeries())
	d.table.SetStampSeries(series)
	if d.takeover {
		return nil
	}
	return d.keeper.Put(process.KeptLock, d.volume.Disk.LockFD())
}

// closeCache closes the cache. An error is only logged, because losing the saved access times must
// not fail the unmount.
func (d *daemon) closeCache() error {
	if err := d.cache.Close(); err != nil {
		d.log.Warn("cannot save the access times of cached chunks; after the next startup, the cache orders them by age", "err", err)
	}
	return nil
}

func (d *daemon) openCacheDir() (int, error) {
	if d.takeover {
		return process.Inherit(d.keeper, process.KeptCache)
	}
	dir, err := openCacheDir(d.cfg, d.dir.FD)
	if err == nil {
		err = d.keeper.Put(process.KeptCache, dir)
	}
	return dir, err
}

// listen opens the sockets. It precedes the mount, because a mount cannot be undone once a process
// uses it.
func (d *daemon) listen() (err error) {
	o := admin.Options{
		Daemon: &d.api, RunDir: d.env.RunDir, Volume: d.volume.Owner.Identity().ID, Listen: d.cfg.Admin.Listen,
		Metrics: d.registry, MayList: d.access.mayList, Ready: d.ready, Log: d.log,
	}
	for name, file := range map[string]**os.File{process.KeptControl: &o.Control, process.KeptMonitoring: &o.Monitoring} {
		if fd, ok := d.keeper.Take(name); ok {
			*file = os.NewFile(uintptr(fd), name)
		}
	}
	d.admin, err = admin.Listen(o)
	if err != nil {
		return err
	}
	d.closers.push(d.closeSockets)
	if d.takeover && !d.cfg.Mount.Sidecar { // a new sidecar container may have replaced the control socket
		return nil
	}
	return d.admin.Lend(
		func(fd int) error { return d.keeper.Put(process.KeptControl, fd) },
		func(fd int) error { return d.keeper.Put(process.KeptMonitoring, fd) },
	)
}

// closeSockets ends all requests, and waits for the collection of a status that has outlasted its
// own.
func (d *daemon) closeSockets() error {
	err := d.admin.Close()
	if d.api.Reporter != nil {
		d.api.Reporter.Wait()
	}
	return err
}

// mount restricts the backing directory to root and mounts, or takes over the mount. It is the last
// step of the startup that can fail.
func (d *daemon) mount(ctx context.Context) error {
	if !d.takeover { // already restricted at a takeover, and the disk may be read-only by now
		if err := d.dir.restrict(d.volume); err != nil {
			return err
		}
	}
	root, err := d.volume.Disk.RootAttr()
	if err != nil {
		return err
	}
	d.access.root.Store(&mountRoot{d.cfg.Mount.Mountpoint, root})

	o := fs.Options{
		Root:        d.dir.FD,
		Volume:      d.volume,
		Mountpoint:  d.cfg.Mount.Mountpoint,
		FsName:      d.admin.Name(),
		ReadAhead:   int64(d.cfg.Mount.ReadAhead),
		RootAttr:    fs.RootAttr(root),
		SetRootAttr: d.setRootAttr,
		Table:       d.table,
		Keeper:      d.keeper,
		Alive:       d.checkLiveness,
		MaxDirty:    d.maxDirty, // ignored by a kernel without such a limit
		PageCache:   d.pageCache,
		KeepWrites:  keepWrites(d.cfg),
		SetDirect:   d.switchFlusher.SetDirect,
		Seeder:      d.seeder,
		Opened:      func(fuse int) error { return d.keeper.Put(process.KeptFuse, fuse) },
		Log:         d.log,
		Metrics:     d.metrics.Fuse,
	}
	o.DirtyRoom = d.dirtyLimit()
	if fs.HasDirtyLimit() {
		o.MaxRaisedDirty = maxRaisedDirty(o.DirtyRoom, d.memory.watcher.LimitOf)
	}
	o.DirtyRoomChanged = d.memory.changed
	o.LowMemory = settings.IsLowMemory(d.memory.atStart)
	var why string
	o.Writeback, why = d.useWriteback()
	if !o.Writeback && d.cfg.Mount.Writes == writeback && !d.takeover {
		return d.recordWriteMode(why)
	}
	d.watchReplication(&o)
	o.Crash, err = process.WatchCrashes(d.keeper)
	if err != nil {
		d.log.Warn("cannot track requests across crashes; a poison request that crashes or hangs every daemon will not be detected", "err", err)
	}
	if d.takeover {
		o.Fuse, err = process.Inherit(d.keeper, process.KeptFuse)
		if err != nil {
			return err
		}
		d.server, err = fs.TakeOver(ctx, o)
	} else {
		d.server, err = fs.Mount(ctx, o)
	}
	if err != nil {
		return err
	}
	if err := d.recordWriteMode(why); err != nil {
		return errors.Join(err, d.server.Unmount())
	}
	return nil
}

// inheritBackingDir returns the backing directory of a mount that is taken over. It uses the
// previous daemon's descriptor, because the path leads into the mount.
func inheritBackingDir(keeper *supervisor.Keeper) (*preflight.BackingDir, error) {
	fd, err := process.Inherit(keeper, process.KeptBackingDir)
	if err != nil {
		return nil, err
	}
	return &preflight.BackingDir{FD: fd, Known: true}, nil
}

// checkLiveness acquires and releases the volume's locks, so it blocks if they are deadlocked.
func (d *daemon) checkLiveness() {
	d.volume.Ping()
	if d.env.Step != nil {
		d.env.Step("alive")
	}
}

// describe returns the log line about a successful startup.
func (d *daemon) describe() (message string, args []any) {
	message, args = "mounted", []any{"mountpoint", d.cfg.Mount.Mountpoint, "source", d.cfg.Mount.Source,
		"volume", d.volume.Owner.Identity().ID, "store", d.conn.Location, "monitoring", d.admin.Address(), "writes", d.writes.mode}
	if d.takeover {
		message = "took the mount over"
		args = append(args, "takeovers", d.table.Takeovers())
	}
	if d.writes.why != "" {
		args = append(args, "because", d.writes.why)
	}
	return message, args
}
