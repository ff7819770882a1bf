package mountstatus

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/lifecyclewatch"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/linux/diskwatch"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// Sources are the components that the status describes. All fields are required, unless noted, and all
// functions must be safe for concurrent use.
type Sources struct {
	// These do not change while the daemon runs.
	Version    string
	ConfigFile string         // see [status.Status.ConfigFile]
	WriteMode  string         // see [status.Status.Writes]
	Started    time.Time      // when this process began to serve
	Initial    *config.Config // the settings that the daemon started with

	Table      *session.Table
	Metrics    *metrics.Metrics
	Conn       *storeconn.Conn
	Cache      *chunkcache.Cache
	Volume     *volume.Volume
	Disk       *diskwatch.Watchdog
	Pacer      *diskpacer.Pacer // of the backing disk
	Rules      *settings.Rules
	Lifecycle  *lifecyclewatch.Monitor
	Background *upload.Background
	Backup     *backup.Backup        // may be nil
	BackupSent *atomic.Int64         // bytes
	Kafka      *clusterwatch.Watcher // may be nil
	AutoSeeder *replicaseed.Seeder   // may be nil
	Log        *slog.Logger          // has the alerts

	// The daemon's own parts report through these functions.
	Settings          func() *config.Config // those in effect
	UnappliedSettings func() (failure string, pending []string)
	IdleRules         func() (names, warnings []string)
	WritesWhy         func() string
	PausedSince       func() *time.Time // nil unless this process was told to pause
	SetAside          func() []string   // the directories of repaired offset gaps
	Address           func() string     // of the listener of admin.listen, or ""
	FailedReads       func() status.FailedReads
	Supervisor        func() status.Supervisor
	Host              func() status.Host
	Compression       func() status.Compression
	Encryption        func(status.EncryptedData) *status.Encryption
	RecoveryTest      func() *status.RecoveryTest
	Risks             func() []status.Risk
}

// Reporter combines the state of all components into the status, the metrics and the cluster's summary.
// It is safe for concurrent use.
type Reporter struct {
	src Sources

	collected   *lastKnown[collected]
	overlap     atomic.Pointer[overlap] // the last result
	wantsCached atomic.Bool             // a request waits for the cached bytes of the topics
	cached      map[string]int64        // the last result of cachedBytes; only collect uses it

	withoutBroker atomic.Value // [status.Status.WithoutBroker]

	samples    health.Activity
	throughput throughput
	limits     *brokerLimits
	strays     *strayLister
	views      *viewCache
}

// NewReporter returns a reporter. It starts nothing.
func NewReporter(src Sources) *Reporter {
	r := &Reporter{
		src:    src,
		limits: &brokerLimits{volume: src.Volume, rules: src.Rules, connected: src.Kafka != nil},
		strays: &strayLister{table: src.Volume.Table, kafka: src.Kafka},
	}
	r.collected = newLastKnown(r.collect, statusTimeout)
	r.views = r.newViewCache()
	return r
}

// Run measures the figures that need samples, and publishes the mount's summary, until ctx ends.
func (r *Reporter) Run(ctx context.Context) {
	var running sync.WaitGroup
	running.Go(func() { r.sample(ctx) })
	running.Go(func() { r.limits.run(ctx) })
	running.Go(func() { r.measureThroughput(ctx) })
	running.Go(func() { r.refresh(ctx) })
	running.Go(func() { r.newPublisher().Run(ctx) })
	running.Go(func() { r.publishNameConflict(ctx) })
	running.Go(func() { r.views.Run(ctx) })
	running.Wait()
}

// Wait waits for a collection that has outlasted its request. The caller must have stopped all readers.
func (r *Reporter) Wait() { r.collected.Wait() }

// collected is all that the status, the metrics and the cluster's summary need from the components.
type collected struct {
	status   status.Status // with the topics
	identity manifest.Identity
}

// collect returns the state of all components. It may block for as long as the disk does.
func (r *Reporter) collect() collected {
	// Only a request for the topics is worth a pass over the whole cache.
	if r.wantsCached.Swap(false) {
		r.cached = r.cachedBytes()
	}

	return collected{status: r.combine(), identity: r.src.Volume.Identity()}
}

// Status implements admin.Daemon.
func (r *Reporter) Status(topics bool) status.Status {
	if topics {
		r.wantsCached.Store(true)
		return r.latest().status
	}

	s := r.latest().status
	s.Topics = nil
	return s
}

// ForMetrics returns the status with its topics, but does not count their cached bytes again.
func (r *Reporter) ForMetrics() status.Status { return r.latest().status }

// combine adds the sections of the other components to the status of the background loops.
func (r *Reporter) combine() status.Status {
	s := r.src.Background.Status()
	r.addMount(&s)
	r.addBroker(&s)
	s.OwnerWhy = health.Advice(&s).Complete(s.OwnerWhy)

	s.UploadThroughput, _ = r.throughput.under(r.src.Settings())
	s.UploadTrend = string(r.throughput.uploadTrend())
	s.Encryption = r.src.Encryption(s.Encrypted)
	s.Backup = r.backupStatus()
	s.BackupExcluded = r.backupExclusions(s.Backup)
	s.Kafka = r.kafkaStatus()
	s.Seeding = r.src.AutoSeeder.Status()
	s.Compression = r.src.Compression()
	s.IdleRules, s.IdleRuleWarnings = r.src.IdleRules()
	s.ReloadError, s.PendingSettings = r.src.UnappliedSettings()
	s.BrokerStarts = r.src.Volume.Cold.Startups()
	if broker := r.src.Volume.Table.Broker(); broker != nil && broker.ReadsAllAtStartup() {
		s.NextStartup = status.ForecastStartup(s.Bytes["remote"], r.src.Volume.Cold.StartupRate(), int64(r.src.Initial.Fetch.Bandwidth))
	}
	s.Today = r.samples.Today(r.requests())

	s.Cache = r.src.Cache.Stats()
	s.Bytes["cache"] = s.Cache.Bytes
	s.ColdReadsWaiting = int64(s.Cache.Waiting)

	// These steps read the sections above.
	s.RollAdvice = r.rollAdvice(&s)
	r.completeTopics(s.Topics)
	r.addStored(&s)
	r.addHistory(&s)
	r.addHealth(&s)
	return s
}

// addMount adds the process, the volume and its store.
func (r *Reporter) addMount(s *status.Status) {
	s.PID = os.Getpid()
	s.Binary = executable()
	s.Version = r.src.Version
	s.Supervisor = r.src.Supervisor()
	s.Takeovers = r.src.Table.Takeovers()
	s.Writes = r.src.WriteMode
	s.WritesWhy = r.src.WritesWhy()

	c := r.src.Initial
	s.ConfigFile = r.src.ConfigFile
	s.Source = c.Mount.Source
	s.Mountpoint = c.Mount.Mountpoint

	id := r.src.Volume.Owner.Identity()
	s.Volume = id.ID
	s.VolumeName = id.Name

	unreachable := r.src.Conn.Reachable()
	s.Store = status.Store{
		Backend: c.Store.Backend, Location: r.src.Conn.Location, Reachable: unreachable == nil, Error: human.ErrorText(unreachable),
	}
}

// addBroker adds the host name, the broker's layout and ID, and whether the broker has stopped.
func (r *Reporter) addBroker(s *status.Status) {
	s.Hostname, _ = os.Hostname() // empty after an error
	meta := r.src.Volume.Identity()
	s.BrokerID = meta.Node
	if !r.src.Volume.Seeder.Attached().BrokerRuns() {
		s.BrokerStopped = meta.Cluster != ""
		r.withoutBroker.Store(time.Now())
	}
	s.WithoutBroker, _ = r.withoutBroker.Load().(time.Time)
	s.Controller = isController(r.src.Volume.Disk.Root)
	if broker := r.src.Volume.Table.Broker(); broker != nil {
		s.Layout = string(broker.Kind())
	}
}

// executable returns the path of the running binary, or the reason why it is unknown.
func executable() string {
	path, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err.Error()
	}
	return path
}
