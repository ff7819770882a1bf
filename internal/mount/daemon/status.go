package daemon

import (
	"cmp"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/archive/silent"
	"github.com/tierfs/tierfs/internal/base/diskwatch"
	"github.com/tierfs/tierfs/internal/base/lastknown"
	"github.com/tierfs/tierfs/internal/format/session"
	"github.com/tierfs/tierfs/internal/mount/health"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
	"github.com/tierfs/tierfs/internal/recovery/backup"
	"github.com/tierfs/tierfs/internal/recovery/clusterwatch"
	"github.com/tierfs/tierfs/internal/volume/autoseed"
	"github.com/tierfs/tierfs/internal/volume/coldread"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/segments"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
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

	keeper     *holder.Keeper
	table      *session.Table
	metrics    *metrics.Metrics
	conn       *storeconn.Conn
	cache      *chunkcache.Cache
	volume     *segments.Volume
	background *upload.Background
	backup     *backup.Backup        // may be nil
	kafka      *clusterwatch.Watcher // may be nil
	autoSeeder *autoseed.Seeder      // may be nil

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
	status     status.Status // with the topics
	background upload.Status
	identity   manifest.Identity
}

// collect returns the state of all components. It may block for as long as the disk does.
func (r *statusReporter) collect() collected {
	// Only a request for the topics is worth a pass over the whole cache.
	if r.wantsCached.Swap(false) {
		r.cached = r.cachedBytes()
	}

	b := r.background.Status()
	return collected{status: r.statusOf(&b), background: b, identity: r.volume.Identity()}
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

// snapshot returns the values for a metrics scrape. They are derived from the status, so the two
// always agree.
func (r *statusReporter) snapshot() metrics.Snapshot {
	c := r.latest()
	s := c.status
	out := c.background.Snapshot()
	out.StaleSeconds = s.StaleSeconds
	out.Bytes = s.Bytes
	out.Version = s.Version
	out.Reachable = s.Store.Reachable
	out.ReadFailures = s.FailedReads.Reads
	out.Disk = metrics.Disk{Size: s.Disk.Size, Used: s.Disk.Used, Full: s.Disk.Full}
	if s.Backup != nil && s.Backup.State == "on" {
		out.Backup = &metrics.Backup{AgeSeconds: s.Backup.AgeSeconds, IntervalSeconds: s.Backup.IntervalSeconds}
		out.Backup.HistoryBytes = s.Backup.HistoryBytes
		out.Backup.RecoverableUntil = recoverableUntil(s.LostRecords)
	}
	for _, kind := range health.Kinds() {
		found := slices.ContainsFunc(s.Problems, func(p status.Problem) bool { return p.Code == kind.Code && p.Severity == kind.Severity })
		out.Problems = append(out.Problems, metrics.Problem{Code: kind.Code, Severity: string(kind.Severity), Found: found})
	}
	return out
}

// statusOf combines the status of the background loops with that of the other components.
func (r *statusReporter) statusOf(b *upload.Status) status.Status {
	id := r.volume.Owner.Identity()
	unreachable := r.conn.Reachable()
	rates, _ := r.throughput.under(r.settings.current())
	s := status.Status{
		PID:                 os.Getpid(),
		Binary:              executable(),
		Holder:              supervisorStatus(r.keeper),
		Writes:              r.writes.mode,
		WritesWhy:           r.writes.reason(),
		Takeovers:           r.table.Takeovers(),
		Version:             r.version,
		Source:              r.settings.initial.Mount.Source,
		Mountpoint:          r.settings.initial.Mount.Mountpoint,
		Volume:              id.ID,
		VolumeName:          id.Name,
		Owner:               b.Owner == nil,
		ConfigFile:          r.configFile,
		Store:               status.Store{Backend: r.settings.initial.Store.Backend, Location: r.conn.Location, Reachable: unreachable == nil, Error: message(unreachable)},
		Paused:              b.Paused,
		Unread:              int64(b.Unread),
		Segments:            b.Segments,
		Bytes:               b.Bytes,
		LocalLogBytes:       localLogBytes(b.Topics),
		NotEvictableBytes:   make(map[string]int64),
		UploadStalled:       b.Stalled,
		UploadStalledWhy:    b.StalledWhy,
		UploadLagBytes:      b.LagBytes,
		UploadOldestSeconds: b.Oldest.Seconds(),
		UploadsQueued:       int64(b.Queued),
		UploadsRunning:      int64(b.Running),
		UploadThroughput:    rates,
		UploadTrend:         string(r.throughput.uploadTrend()),
		Tombstones:          b.Tombstones,
		Shared:              sharedStatus(b),
		Odd:                 b.Odd,
		Quarantined:         b.Quarantined,
	}
	s.Encryption = r.keys.status(b.Encrypted)
	s.Backup = r.backupStatus()
	s.BackupExcluded = r.backupExclusions(s.Backup)
	s.OwnerWhy = health.Advice(&s).Complete(message(b.Owner))
	s.Kafka = r.kafkaStatus()
	s.Seeding = r.autoSeeder.Status()
	s.Compression = r.compressor.status()
	r.addBroker(&s)
	r.addCache(&s)
	addAmounts(&s, b)
	r.addDurability(&s, b)
	if rules := r.volume.Table.Broker(); rules != nil {
		s.Layout = string(rules.Kind())
	}
	s.RollAdvice = r.rollAdvice(&s)
	s.IdleRules, s.IdleRuleWarnings = r.topics.idle()
	s.ReloadError, s.PendingSettings = r.reloader.unappliedSettings()
	s.BrokerStarts = startupList(r.volume.Cold.Startups())
	s.Topics = r.topicList(b.Topics)
	s.Today = r.sampler.samples.Today(r.sampler.requests())
	r.addStored(&s, b.Stored)
	r.addHistory(&s)
	r.health.addTo(&s, b)
	return s
}

// addCache adds the cache's statistics, and the reads that wait for it.
func (r *statusReporter) addCache(s *status.Status) {
	c := r.cache.Stats()
	s.Cache = status.Cache{
		Bytes: c.Bytes, Budget: c.Budget, Chunks: int64(c.Chunks), Hits: c.Hits, Misses: c.Misses, Degraded: c.Degraded,
		RefetchedBytes: c.Refetched, WantedBytes: c.Wanted, ReadBytes: c.ReadBytes, HitBytes: c.HitBytes,
	}
	s.Bytes["cache"] = c.Bytes
	s.ColdReadsWaiting = int64(c.Waiting)
}

// addAmounts adds the bytes that cannot be evicted, by reason. It also adds a zero for each segment
// state and location that has no entry.
func addAmounts(s *status.Status, b *upload.Status) {
	for _, state := range metrics.States() {
		s.Segments[state] += 0
	}
	for _, place := range metrics.Places() {
		s.Bytes[place] += 0
	}
	for why, amount := range b.NotEvictable {
		s.NotEvictableBytes[string(why)] = amount.Bytes
	}
}

// addDurability adds the age of the oldest data that is not uploaded, and the objects that are
// missing from the store.
func (r *statusReporter) addDurability(s *status.Status, b *upload.Status) {
	oldest := b.Unstored
	s.UnstoredOldestSeconds = oldest.Age(time.Now()).Seconds()
	s.UnstoredOldest = oldest.Partition
	s.UnstoredOldestActive = oldest.Active
	if rules := r.volume.Table.Broker(); rules != nil && oldest.Active {
		s.UnstoredOldestCure = cmp.Or(rules.SealSetting(), rules.SizeSetting())
	}
	kept := r.background.HousekeepingResult()
	s.Missing = kept.Missing
	s.MissingFirst = kept.First
	s.Verified = kept.Verified
}

// addBroker adds the host name, the broker's ID, and whether the broker has stopped.
func (r *statusReporter) addBroker(s *status.Status) {
	s.Hostname, _ = os.Hostname() // empty after an error
	meta := r.volume.Identity()
	s.BrokerID = meta.Node
	s.BrokerStopped = meta.Cluster != "" && !r.volume.Seeder.Attached().BrokerRuns()
	s.Controller = isController(r.volume.Disk.Root)
}

// startupList converts the broker startups in progress for the status. It returns nil if there are
// none.
func startupList(starts []coldread.Startup) (list []status.BrokerStart) {
	for _, b := range starts {
		list = append(list, status.BrokerStart{
			PID: int(b.PID), Since: b.Since, SegmentsOpened: b.Segments, EvictedBytesRead: b.Bytes,
		})
	}
	return list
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

// sharedStatus converts the sharing statistics for the status.
func sharedStatus(b *upload.Status) status.Shared {
	s := status.Shared{Group: b.Shared.Group, Segments: b.Shared.Segments, Bytes: b.Shared.Bytes, Others: b.Shared.Others, Ratio: b.Redundancy.Ratio}
	for _, d := range b.Redundancy.Diverged {
		s.Diverged = append(s.Diverged, status.Diverged{Partition: d.Partition, Ratio: d.Ratio, Cause: string(d.Cause), Volume: d.Volume})
	}
	return s
}

// damagedList groups the damaged segments by partition.
func damagedList(all []upload.DamagedSegment) (list []status.Damaged) {
	for _, s := range all {
		if len(list) == 0 || list[len(list)-1].Partition != s.Partition {
			list = append(list, status.Damaged{Partition: s.Partition, First: s.Name})
		}
		last := &list[len(list)-1]
		last.Segments++
		last.BrokerMustStop = last.BrokerMustStop || s.BrokerMustStop
		if s.Missing {
			last.Removed++
		}
		if s.AtEnd {
			last.RemovedAtEnd++
		} else if s.Disputed {
			last.Disputed = append(last.Disputed, s.Name)
		}
	}
	return list
}

// silentList converts the silent volumes for the status.
func silentList(volumes []silent.Volume) (list []status.SilentVolume) {
	for _, v := range volumes {
		list = append(list, status.SilentVolume{
			Name: v.Name, Node: v.Node, Since: v.Since, Unmounted: v.Unmounted, Clone: v.Clone, Earlier: v.Earlier,
			PinnedBytes: v.Pinned, Counted: v.Counted,
		})
	}
	return list
}
