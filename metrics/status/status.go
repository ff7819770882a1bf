// Package status defines the status of a mount, from which `tierfs status`, the web page, the problems and
// the gauges of a scrape all derive. Each component returns its section in these types.
//
// The package imports nothing of this module, so every component may import it. The JSON names are released,
// and the daemon of 0.10.0 uses them too.
package status

import "time"

// States returns the keys of [Status.Segments].
func States() []string { return []string{"active", "sealed", "uploaded", "remote"} }

// Places returns the keys of [Status.Bytes].
func Places() []string { return []string{"local", "remote", "cache"} }

// Status is the output of `tierfs status --json`.
type Status struct {
	// Problems lists the current problems, most severe first.
	Problems []Problem `json:"problems"`
	Alerts   []Alert   `json:"alerts,omitempty"`
	// Restricted is set for a user who cannot list the log directory. The problems then have no texts,
	// and the figures are zero.
	Restricted bool `json:"restricted,omitempty"`
	// StaleSeconds is 0 if the status is current. If the daemon could not collect one in time, this is
	// the last known status, and StaleSeconds is its age. Disk.StalledSince is always current.
	StaleSeconds float64 `json:"stale_seconds,omitempty"`

	PID        int        `json:"pid"`
	Binary     string     `json:"binary"` // the path, as the kernel reports it
	Supervisor Supervisor `json:"holder"`
	Host       Host       `json:"host,omitzero"`
	Writes     string     `json:"writes"`               // through or writeback
	WritesWhy  string     `json:"writes_why,omitempty"` // why the mode is through, or some writes are flushed at once
	Takeovers  uint64     `json:"takeovers"`            // since the mount was made
	Version    string     `json:"version"`
	Source     string     `json:"source"`
	Mountpoint string     `json:"mountpoint"`
	Layout     string     `json:"layout"` // "" until the layout is detected

	Hostname string `json:"hostname,omitempty"`
	BrokerID string `json:"broker_id,omitempty"` // Kafka's node.id
	// BrokerStopped is set if the directory is formatted for Kafka, and no broker has it open.
	BrokerStopped bool `json:"broker_stopped,omitempty"`
	// WithoutBroker is when the daemon last found that no broker had the directory open, or zero.
	WithoutBroker time.Time `json:"-"`
	// Controller says whether the directory has the metadata log of a KRaft controller. It is nil if
	// that is unknown.
	Controller *bool `json:"controller,omitempty"`
	// ConfigFile is the settings file that was named for the mount, if any.
	ConfigFile string `json:"config_file,omitempty"`

	Volume     string `json:"volume"` // the volume id
	VolumeName string `json:"volume_name"`
	Owner      bool   `json:"owner"`
	OwnerWhy   string `json:"owner_why,omitempty"` // why Owner is false
	Store      Store  `json:"store"`
	Paused     bool   `json:"paused"`
	// PausedSince is the zero time if the time is unknown.
	PausedSince time.Time `json:"paused_since,omitzero"`
	// Disowned is set if the store shows that this mount is not the owner. While ownership is
	// unknown, both Owner and Disowned are false.
	Disowned bool `json:"disowned,omitempty"`
	// Started is when this daemon began to serve. Its counters start at that time.
	Started time.Time `json:"started,omitzero"`
	Disk    Disk      `json:"disk"`

	RecoveryTest *RecoveryTest `json:"recovery_test,omitempty"`
	// Risks lists the current reasons not to rely on the store's copy of the data.
	Risks []Risk `json:"risks,omitempty"`
	// Lifecycle is nil for a directory store.
	Lifecycle *Lifecycle `json:"lifecycle,omitempty"`

	// Unread counts the directories that the startup scan has not read yet. The numbers below do
	// not include their contents.
	Unread   int64            `json:"unread,omitempty"`
	Segments map[string]int64 `json:"segments"` // by state
	Bytes    map[string]int64 `json:"bytes"`    // by location
	// LocalLogBytes is the size of the local segments. Bytes["local"] is their disk space, which
	// includes preallocated blocks and markers.
	LocalLogBytes int64 `json:"local_log_bytes"`

	NotEvictableBytes map[string]int64 `json:"not_evictable_bytes"` // by reason
	// RollAdvice says what a shorter segment.ms would save on which topics, if that matters.
	RollAdvice string `json:"roll_advice,omitempty"`
	// WaitingSince has, for each reason in NotEvictableBytes, the time at which the oldest affected
	// segment was sealed.
	WaitingSince        map[string]time.Time `json:"waiting_since,omitempty"`
	UploadStalled       bool                 `json:"upload_stalled"`
	UploadStalledWhy    string               `json:"upload_stalled_why,omitempty"`
	UploadLagBytes      int64                `json:"upload_lag_bytes"`
	UploadOldestSeconds float64              `json:"upload_oldest_seconds"`
	UploadThroughput    *Throughput          `json:"upload_throughput,omitempty"`
	// UploadTrend is "growing", "steady" or "shrinking" if committed segments have waited for an hour.
	UploadTrend string `json:"upload_trend,omitempty"`
	// UnstoredOldestSeconds is the time since the creation of the oldest segment that is not in the
	// store, including active segments.
	UnstoredOldestSeconds float64 `json:"unstored_oldest_seconds"`
	UnstoredOldest        string  `json:"unstored_oldest,omitempty"`        // the directory of that segment
	UnstoredOldestActive  bool    `json:"unstored_oldest_active,omitempty"` // the segment is still active
	// UnstoredOldestFix names the broker setting that would seal that segment earlier.
	UnstoredOldestFix string `json:"unstored_oldest_cure,omitempty"`
	UploadsQueued     int64  `json:"uploads_queued"`
	UploadsRunning    int64  `json:"uploads_running"`
	ColdReadsWaiting  int64  `json:"cold_reads_waiting"`
	// LateSends is the number of Kafka's sends that wait for their data.
	LateSends int `json:"late_sends,omitempty"`
	// Uninspected says why tierfs cannot inspect the running Kafka, or is empty.
	Uninspected string `json:"uninspected,omitempty"`
	// BusyHandlers is the number of Kafka's request handlers if all of them have recently spent ten
	// seconds or more waiting for evicted data. Otherwise it is 0.
	BusyHandlers int `json:"busy_handlers,omitempty"`
	// StartupError says why data that the broker reads at startup could not be downloaded, or is empty.
	StartupError string `json:"startup_error,omitempty"`
	// UntestedFormat describes the broker's storage format if tierfs has not been tested with it.
	UntestedFormat string `json:"untested_format,omitempty"`
	// FailedReads describes the reads of evicted data that returned an error.
	FailedReads FailedReads `json:"failed_reads"`
	Tombstones  int64       `json:"tombstones"`
	Shared      Shared      `json:"shared"`
	Stored      Stored      `json:"stored,omitzero"`
	Compression Compression `json:"compression,omitzero"`
	Quarantined int64       `json:"quarantined"`
	// The result of the last complete comparison of the store with the volume's markers: the number
	// of segments whose object is missing, the path of the first such segment, and when the
	// comparison began. Verified is the zero time if there was no comparison.
	Missing      int64     `json:"missing"`
	MissingFirst string    `json:"missing_first,omitempty"`
	Verified     time.Time `json:"verified,omitzero"`
	// Damaged lists the partitions with segments that differ from their objects, sorted by path.
	Damaged []Damaged `json:"damaged,omitempty"`
	// Unverified counts the segments that failed verification against their broker's format. tierfs
	// preserves them unchanged.
	Unverified int64 `json:"odd"`
	Cache      Cache `json:"cache"`

	// Today counts the requests to the store since midnight, or since the daemon started.
	Today Requests `json:"today"`
	// Cost is nil if the settings have no prices.
	Cost *Cost `json:"cost,omitempty"`

	// Backup is nil if backup.enabled is off and the store has no tails of the volume.
	Backup *Backup `json:"backup,omitempty"`
	// BackupExcluded has the topics that are not backed up, and to which Backup does not apply.
	BackupExcluded []Exclusion `json:"backup_excluded,omitempty"`
	// Kafka is nil without kafka.bootstrap_servers.
	Kafka *KafkaConnection `json:"kafka,omitempty"`
	// LostRecords lists the recent losses, the newest first. MoreLostRecords counts further ones.
	LostRecords     []LostRecords `json:"lost_records,omitempty"`
	MoreLostRecords int           `json:"more_lost_records,omitempty"`
	// Seeding is nil unless new replicas are seeded automatically.
	Seeding *Seeding `json:"seeding,omitempty"`
	// Encryption is nil if neither the volume nor its store uses encryption.
	Encryption *Encryption `json:"encryption,omitempty"`
	// Encrypted is Encryption.Data without the keys. Only the daemon has it.
	Encrypted EncryptedData `json:"-"`

	// ReloadError says why a sidecar could not apply its changed settings. Only a mount with
	// mount.sidecar reports it, because no user sees the result of its automatic reloads.
	ReloadError string `json:"reload_error,omitempty"`
	// PendingSettings are the keys of a sidecar's changed settings that need a restart.
	PendingSettings []string `json:"pending_settings,omitempty"`
	// IdleRules are the names in retention.topic that match no topic of this log directory.
	IdleRules []string `json:"idle_rules,omitempty"`
	// IdleRuleWarnings has a line for each idle rule, with a suggestion.
	IdleRuleWarnings []string `json:"idle_rule_warnings,omitempty"`
	// Fenced lists the partition directories that the broker has fenced, below the mount point.
	Fenced []string `json:"fenced,omitempty"`
	// Overflowing lists the directories of compacted partitions that are evicted as a last resort,
	// because they do not fit on the disk.
	Overflowing []string `json:"overflowing,omitempty"`
	// Strays are the partition directories that Kafka has renamed to end in -stray, sorted by path.
	Strays []Stray `json:"strays,omitempty"`
	// SetAside are the directories with segments that followed an offset gap, below the mount point.
	SetAside []string `json:"set_aside,omitempty"`
	// SilentVolumes are the other volumes of the store that no mount serves, sorted by name.
	SilentVolumes []SilentVolume `json:"silent_volumes,omitempty"`
	// BrokerLimits is nil unless the layout is Kafka, and until the daemon has scanned its directories.
	BrokerLimits *BrokerLimits `json:"broker_limits,omitempty"`

	BrokerStarts []BrokerStart `json:"broker_starts,omitempty"` // startups in progress
	// NextStartup is set for a broker that reads all evicted data when it starts.
	NextStartup *StartupForecast `json:"next_startup,omitempty"`
	Topics      []Topic          `json:"topics,omitempty"`
}

// Cost is an estimate based on the prices in the settings. A missing price counts as 0.
type Cost struct {
	Currency      string  `json:"currency,omitempty"`
	StorageMonth  float64 `json:"storage_month"`  // the data in the store, per month
	HistoryMonth  float64 `json:"history_month"`  // the part of StorageMonth that the history causes
	DiskMonth     float64 `json:"disk_month"`     // disks for the evicted bytes, per month
	RequestsToday float64 `json:"requests_today"` // today's requests and downloaded bytes
}

// Shared describes the objects that the volume shares with other volumes.
type Shared struct {
	Group    string `json:"group,omitempty"` // the sharing group; "" if sharing is off
	Segments int64  `json:"segments"`
	Bytes    int64  `json:"bytes"`
	// SavedBytes estimates how many more bytes the store would contain if this volume shared
	// nothing. The values of all volumes in the group can be summed.
	SavedBytes int64 `json:"saved_bytes"`
	// Others lists the other volumes of the group that were active within the last few hours.
	Others []string `json:"others,omitempty"`
	// Ratio is the bytes stored per byte of log, for recent segments. It is 0 until it is measured.
	Ratio float64 `json:"ratio,omitempty"`
	// Diverged are the partitions whose replicas have different segment boundaries, sorted by name.
	Diverged []Diverged `json:"diverged,omitempty"`
}

// BrokerStart describes the progress of a broker's startup. Reads during startup wait for the store
// without a timeout.
type BrokerStart struct {
	PID              int       `json:"pid"`
	Since            time.Time `json:"since"`
	SegmentsOpened   int64     `json:"segments_opened"`    // as counted by this daemon
	EvictedBytesRead int64     `json:"evicted_bytes_read"` // as counted by this daemon
}

// Supervisor describes the supervisor, which keeps the state that outlives a daemon.
type Supervisor struct {
	Kind string `json:"kind"` // process, systemd, none
	PID  int    `json:"pid"`
	// Why is set if the unit has a file descriptor store that tierfs cannot rely on.
	Why string `json:"why,omitempty"`
}

// Store is the state of the object store, as the daemon sees it.
type Store struct {
	Backend   string `json:"backend"`
	Location  string `json:"location"` // for display, without secrets
	Reachable bool   `json:"reachable"`
	Error     string `json:"error,omitempty"` // why Reachable is false
	// Cause classifies Error: auth, settings, throttled, unmounted or away.
	Cause string    `json:"cause,omitempty"`
	Since time.Time `json:"since,omitzero"` // when the first request failed
}

// Cache is the state of the chunk cache.
type Cache struct {
	Bytes    int64  `json:"bytes"`        // on disk, including the reservations of running fetches
	Budget   int64  `json:"budget_bytes"` // the limit for Bytes
	Chunks   int    `json:"chunks"`       // the number of files
	Hits     uint64 `json:"hits"`         // reads that did not wait for the store
	Misses   uint64 `json:"misses"`       // reads that waited for the store
	Degraded bool   `json:"degraded"`     // the disk is failing, so new data is not cached
	Waiting  int    `json:"-"`            // the JSON has it as [Status.ColdReadsWaiting]

	// ReadBytes counts the bytes of evicted data that were read, and HitBytes those that needed no
	// download: data that was read before, warmed, or found on disk at startup. Their ratio is the hit rate.
	// The first read of data that was read ahead is among the Hits, but not among the HitBytes.
	ReadBytes int64 `json:"read_bytes"`
	HitBytes  int64 `json:"hit_bytes"`

	// RefetchedBytes counts the bytes that were fetched in the last hour although they had been
	// cached within the hour before. WantedBytes is the budget that would have kept them. Both are
	// 0 if nothing was fetched twice.
	RefetchedBytes int64 `json:"refetched_bytes"`
	WantedBytes    int64 `json:"wanted_bytes"`
}

// Topic describes where a topic's data is stored.
type Topic struct {
	Name        string           `json:"name"`
	Partitions  int64            `json:"partitions"`
	Segments    map[string]int64 `json:"segments"`
	LocalBytes  int64            `json:"local_bytes"`
	RemoteBytes int64            `json:"remote_bytes"`
	// UploadedBytes is the part of LocalBytes that is also in the store.
	UploadedBytes int64 `json:"uploaded_bytes"`
	// LocalLogBytes and UploadedLogBytes are LocalBytes and UploadedBytes without preallocated blocks
	// and markers.
	LocalLogBytes    int64 `json:"local_log_bytes"`
	UploadedLogBytes int64 `json:"uploaded_log_bytes"`
	// StoredBytes is the size of the objects of the topic's uploaded and remote segments.
	StoredBytes int64 `json:"stored_bytes"`
	// CachedBytes counts the topic's bytes in the chunk cache.
	CachedBytes int64 `json:"cached_bytes"`
	// OldestLocal is the timestamp of the oldest record that is still local.
	OldestLocal time.Time `json:"oldest_local,omitzero"`
	// Rule describes the effective local retention, for display.
	Rule     string `json:"rule,omitempty"`
	LagBytes int64  `json:"upload_lag_bytes"`
	Why      string `json:"why,omitempty"` // why the topic is not tiered
}

// Requests counts the requests to the store and their body bytes.
type Requests struct {
	Since    time.Time `json:"since,omitzero"`
	Put      int64     `json:"put"`
	Get      int64     `json:"get"`
	Head     int64     `json:"head"`
	Delete   int64     `json:"delete"`
	List     int64     `json:"list"`
	Sent     int64     `json:"sent_bytes"`
	Received int64     `json:"received_bytes"`
}
