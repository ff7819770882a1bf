package daemon

import (
	"os"
	"sync/atomic"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/daemon/lastknown"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/linux/diskwatch"
	"github.com/tierfs/tierfs/internal/recovery/seeder"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// statusReporter combines the state of all components into the status and the metrics.
type statusReporter struct {
	version  string
	settings *liveSettings
	writes   writeMode

	configFile string                  // see [status.Status.ConfigFile]
	overlap    atomic.Pointer[overlap] // the last result

	collected   *lastknown.Value[collected]
	disk        *diskwatch.Watchdog
	wantsCached atomic.Bool      // a request waits for the cached bytes of the topics
	cached      map[string]int64 // the last result of cachedBytes; only collect uses it

	keeper     *supervisor.Keeper
	table      *session.Table
	metrics    *metrics.Metrics
	conn       *storeconn.Conn
	cache      *chunkcache.Cache
	volume     *volume.Volume
	background *upload.Background
	backup     *backup.Backup        // may be nil
	kafka      *clusterwatch.Watcher // may be nil
	autoSeeder *seeder.Seeder        // may be nil

	throughput *throughput
	compressor *compressor
	keys       *keyMonitor
	topics     *topicRules
	reloader   *reloader
	sampler    *sampler
	health     *healthReporter
}

// collected is all that the status, the metrics and the cluster's summary need from the components.
type collected struct {
	status   status.Status // with the topics
	identity manifest.Identity
}

// collect returns the state of all components. It may block for as long as the disk does.
func (r *statusReporter) collect() collected {
	// Only a request for the topics is worth a pass over the whole cache.
	if r.wantsCached.Swap(false) {
		r.cached = r.cachedBytes()
	}

	return collected{status: r.combine(), identity: r.volume.Identity()}
}

// Status implements admin.Daemon.
func (r *statusReporter) Status(topics bool) status.Status {
	if topics {
		r.wantsCached.Store(true)
		return r.latest().status
	}

	s := r.latest().status
	s.Topics = nil
	return s
}

// combine adds the sections of the other components to the status of the background loops.
func (r *statusReporter) combine() status.Status {
	s := r.background.Status()
	r.addMount(&s)
	r.addBroker(&s)
	s.OwnerWhy = health.Advice(&s).Complete(s.OwnerWhy)

	s.UploadThroughput, _ = r.throughput.under(r.settings.current())
	s.UploadTrend = string(r.throughput.uploadTrend())
	s.Encryption = r.keys.status(s.Encrypted)
	s.Backup = r.backupStatus()
	s.BackupExcluded = r.backupExclusions(s.Backup)
	s.Kafka = r.kafkaStatus()
	s.Seeding = r.autoSeeder.Status()
	s.Compression = r.compressor.status()
	s.IdleRules, s.IdleRuleWarnings = r.topics.idle()
	s.ReloadError, s.PendingSettings = r.reloader.unappliedSettings()
	s.BrokerStarts = r.volume.Cold.Startups()
	s.Today = r.sampler.samples.Today(r.sampler.requests())

	s.Cache = r.cache.Stats()
	s.Bytes["cache"] = s.Cache.Bytes
	s.ColdReadsWaiting = int64(s.Cache.Waiting)

	// These steps read the sections above.
	s.RollAdvice = r.rollAdvice(&s)
	r.completeTopics(s.Topics)
	r.addStored(&s)
	r.addHistory(&s)
	r.health.addTo(&s)
	return s
}

// addMount adds the process, the volume and its store.
func (r *statusReporter) addMount(s *status.Status) {
	s.PID = os.Getpid()
	s.Binary = executable()
	s.Version = r.version
	s.Supervisor = process.SupervisorStatus(r.keeper)
	s.Takeovers = r.table.Takeovers()
	s.Writes = r.writes.mode
	s.WritesWhy = r.writes.reason()

	c := r.settings.initial
	s.ConfigFile = r.configFile
	s.Source = c.Mount.Source
	s.Mountpoint = c.Mount.Mountpoint

	id := r.volume.Owner.Identity()
	s.Volume = id.ID
	s.VolumeName = id.Name

	unreachable := r.conn.Reachable()
	s.Store = status.Store{
		Backend: c.Store.Backend, Location: r.conn.Location, Reachable: unreachable == nil, Error: message(unreachable),
	}
}

// addBroker adds the host name, the broker's layout and ID, and whether the broker has stopped.
func (r *statusReporter) addBroker(s *status.Status) {
	s.Hostname, _ = os.Hostname() // empty after an error
	meta := r.volume.Identity()
	s.BrokerID = meta.Node
	s.BrokerStopped = meta.Cluster != "" && !r.volume.Seeder.Attached().BrokerRuns()
	s.Controller = isController(r.volume.Disk.Root)
	if broker := r.volume.Table.Broker(); broker != nil {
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

func message(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
