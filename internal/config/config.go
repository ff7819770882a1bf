// Package config defines the settings of tierfs: their names, defaults, origins and validation.
//
// The package guarantees:
//   - Flags override environment variables, which override the file, which overrides the defaults.
//     Default has every key, and an unknown key is an error.
//   - An error is an *Error: one line with the origin (file and line, variable or flag), the key,
//     the value and the fix. Errors never contain secrets.
//   - Nothing is changed on disk or in a store. Load reads the file, and Resolve inspects paths.
//
// The file is TOML; see Default for its keys. An environment variable is TIERFS_ followed by the
// key's path in upper case, joined by "_". A flag is the path in lower case, joined by "-".
// Durations are written as "300 ms" or "1 d" (see Duration), and sizes as "4 GiB" (see Bytes).
//
// A loaded Config is read concurrently, and must not be modified once it is shared.
package config

import (
	"time"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

// Config contains all settings. The toml tags are the keys of the file.
type Config struct {
	Mount        Mount        `toml:"mount"`
	Store        Store        `toml:"store"`
	Upload       Upload       `toml:"upload"`
	Fetch        Fetch        `toml:"fetch"`
	Cache        Cache        `toml:"cache"`
	Retention    Retention    `toml:"retention"`
	Backup       Backup       `toml:"backup"`
	Kafka        Kafka        `toml:"kafka"`
	Encryption   Encryption   `toml:"encryption"`
	Housekeeping Housekeeping `toml:"housekeeping"`
	Admin        Admin        `toml:"admin"`
	Log          Log          `toml:"log"`
	Prices       Prices       `toml:"prices"`

	// The maps are keyed by path. A setting without an entry has its default value.
	origins  map[string]Origin
	written  map[string]string // the values as the user wrote them
	warnings map[string]*Error // see Warnings
}

// Mount contains the settings of the mount itself.
type Mount struct {
	Source           string   `toml:"source"`
	Mountpoint       string   `toml:"mountpoint"`  // "" = over the backing directory
	Layout           string   `toml:"layout"`      // auto, kafka, iggy, generic
	Writes           string   `toml:"writes"`      // auto, through, writeback
	DiskPacing       string   `toml:"disk_pacing"` // auto, off
	ReadAhead        Bytes    `toml:"read_ahead"`
	StateDir         string   `toml:"state_dir"` // "" = SOURCE/.tierfs
	GenericQuietTime Duration `toml:"generic_quiet_time"`
	Sidecar          bool     `toml:"sidecar"`
}

// Store contains the settings of the object store.
type Store struct {
	Backend               string   `toml:"backend"` // fs, s3, gcs, azure
	Volume                string   `toml:"volume"`  // "" = generated once
	TakeOwnership         bool     `toml:"take_ownership"`
	Share                 string   `toml:"share"`        // auto, off, or a name
	SharePrefix           string   `toml:"share_prefix"` // "" = prefix
	Prefix                string   `toml:"prefix"`
	ConditionalWrites     bool     `toml:"conditional_writes"`
	VerifyUploads         string   `toml:"verify_uploads"` // auto, always
	Compression           string   `toml:"compression"`    // off, auto, zstd
	ConnectionIdleTimeout Duration `toml:"connection_idle_timeout"`
	CAFile                string   `toml:"ca_file"`
	Proxy                 string   `toml:"proxy" secret:"user"`
	FS                    StoreFS  `toml:"fs"`
	S3                    S3       `toml:"s3"`
	GCS                   GCS      `toml:"gcs"`
	Azure                 Azure    `toml:"azure"`
}

// Package location declares the settings of each backend, [store.NAME].
type (
	StoreFS = location.FS
	S3      = location.S3
	GCS     = location.GCS
	Azure   = location.Azure
)

// Upload contains the settings for uploads.
type Upload struct {
	Concurrency    int      `toml:"concurrency"`
	LoopBackoffMax Duration `toml:"loop_backoff_max"`
	SegmentTimeout Duration `toml:"segment_timeout"`
	Bandwidth      Rate     `toml:"bandwidth"`
}

// Fetch contains the settings for reads from the store.
type Fetch struct {
	Concurrency int       `toml:"concurrency"`
	Timeout     Duration  `toml:"timeout"`     // may be Auto or Block
	MaxBlocked  Count     `toml:"max_blocked"` // may be CountAuto
	BusyTimeout Duration  `toml:"busy_timeout"`
	Bandwidth   Rate      `toml:"bandwidth"`
	Deny        []string  `toml:"deny"`
	Memory      AutoBytes `toml:"memory"`
}

// Cache contains the settings of the chunk cache.
type Cache struct {
	Path                string   `toml:"path"` // "" = state_dir/cache
	Size                Bytes    `toml:"size"`
	SizePercent         int      `toml:"size_percent"`
	MaxObjects          int      `toml:"max_objects"`
	ChunkSize           Bytes    `toml:"chunk_size"`
	ReadaheadMax        int      `toml:"readahead_max"`
	LowWatermarkPercent int      `toml:"low_watermark_percent"`
	TrimMinInterval     Duration `toml:"trim_min_interval"`
	Memory              Bytes    `toml:"memory"`
	KeepScans           bool     `toml:"keep_scans"`
}

// Retention controls which segments stay local, and how objects are deleted.
type Retention struct {
	TieredStorage             bool     `toml:"tiered_storage"`
	DefaultLocalRetentionAge  Duration `toml:"default_local_retention_age"`  // may be Unlimited
	DefaultLocalRetentionSize Bytes    `toml:"default_local_retention_size"` // may be UnlimitedBytes
	DiskHighPercent           int      `toml:"disk_high_percent"`
	DiskLowPercent            int      `toml:"disk_low_percent"`
	AcceptRisks               []string `toml:"accept_risks"`
	DeleteGrace               Duration `toml:"delete_grace"`
	DeleteBatchPerPass        int      `toml:"delete_batch_per_pass"`
	DeletePendingPerPartition int      `toml:"delete_pending_per_partition"`
	Topic                     []Topic  `toml:"topic"`
}

// Topic is the retention rule for the topics that match Name. Load fills omitted fields from the
// defaults.
type Topic struct {
	Name               string   `toml:"name"`
	TieredStorage      bool     `toml:"tiered_storage"`
	LocalRetentionAge  Duration `toml:"local_retention_age"`
	LocalRetentionSize Bytes    `toml:"local_retention_size"` // per topic
	EvictCompacted     bool     `toml:"evict_compacted"`
	Compression        string   `toml:"compression"` // "" = store.compression
	History            Duration `toml:"history"`     // see [Config.HistoryOf]
}

const defaultHistory = Duration(24 * time.Hour)

// Backup contains the settings of the continuous backup.
type Backup struct {
	Enabled     bool     `toml:"enabled"`
	Interval    Duration `toml:"interval"`
	KeepDeleted Duration `toml:"keep_deleted"`
	History     Duration `toml:"history"`
}

// Kafka contains the settings of the connection to Kafka's Admin API.
type Kafka struct {
	BootstrapServers string `toml:"bootstrap_servers"` // "" = no connection
	CommandConfig    string `toml:"command_config"`
	TopicConfigs     bool   `toml:"topic_configs"`
	AcceptPlans      bool   `toml:"accept_plans"`
	AcceptPlansFrom  string `toml:"accept_plans_from"` // store URLs, separated by commas

	AutoSeed        bool     `toml:"auto_seed"` // has no effect without a connection
	AutoSeedTimeout Duration `toml:"auto_seed_timeout"`
}

// Housekeeping contains the settings of low-priority background work.
type Housekeeping struct {
	Interval               Duration `toml:"interval"`
	IdleTimeout            Duration `toml:"idle_timeout"`
	IdleThresholdRPS       int      `toml:"idle_threshold_rps"`
	RequestQuota           int      `toml:"request_quota"`
	OrphanSweepInterval    Duration `toml:"orphan_sweep_interval"`
	OrphanMinAge           Duration `toml:"orphan_min_age"`
	ManifestUploadInterval Duration `toml:"manifest_upload_interval"`
	VerifyInterval         Duration `toml:"verify_interval"`
	RecoveryTestInterval   Duration `toml:"recovery_test_interval"`
}

// Admin contains the settings of the HTTP listener.
type Admin struct {
	Listen string `toml:"listen"` // "" = off
}

// Log contains the logging settings. The log goes to stderr unless the mount runs in the
// background.
type Log struct {
	Level string `toml:"level"` // debug, info, warn, error
	File  string `toml:"file"`  // for a background mount; "" = the journal
}

// Default returns the settings before the file, the environment and flags are applied.
func Default() *Config {
	return &Config{
		Mount: Mount{
			Layout:           "auto",
			Writes:           "auto",
			DiskPacing:       "auto",
			ReadAhead:        512 * KiB,
			GenericQuietTime: Duration(60 * time.Second),
		},
		Store: Store{
			Share:                 "auto",
			Prefix:                "tierfs",
			ConditionalWrites:     true,
			VerifyUploads:         "auto",
			Compression:           "off",
			ConnectionIdleTimeout: Duration(5 * time.Second),
			S3:                    S3{URLStyle: "auto", CredentialsSource: "auto"},
		},
		Upload: Upload{
			Concurrency:    16,
			LoopBackoffMax: Duration(10 * time.Second),
			SegmentTimeout: Duration(90 * time.Second),
			Bandwidth:      UnlimitedRate,
		},
		Fetch: Fetch{
			Concurrency: 96,
			Memory:      BytesAuto,
			Timeout:     Auto,
			MaxBlocked:  CountAuto,
			BusyTimeout: Duration(300 * time.Millisecond),
			Bandwidth:   UnlimitedRate,
		},
		Cache: Cache{
			Size:                4 * GiB,
			SizePercent:         20,
			MaxObjects:          100000,
			ChunkSize:           8 * MiB,
			ReadaheadMax:        32,
			LowWatermarkPercent: 80,
			TrimMinInterval:     Duration(5 * time.Second),
			Memory:              64 * MiB,
		},
		Retention:    defaultRetention(),
		Backup:       Backup{Interval: Duration(time.Minute), KeepDeleted: Duration(7 * 24 * time.Hour), History: defaultHistory},
		Housekeeping: defaultHousekeeping(),
		Kafka:        Kafka{AcceptPlans: true, AutoSeed: true, AutoSeedTimeout: Duration(10 * time.Second)},
		Log:          Log{Level: "info"},
		Prices:       Prices{Currency: "USD"},
	}
}

func defaultRetention() Retention {
	return Retention{
		TieredStorage:             true,
		DefaultLocalRetentionAge:  Duration(24 * time.Hour),
		DefaultLocalRetentionSize: UnlimitedBytes,
		DiskHighPercent:           90,
		DiskLowPercent:            80,
		DeleteGrace:               Duration(time.Hour),
		DeleteBatchPerPass:        300,
		DeletePendingPerPartition: 5000,
	}
}

func defaultHousekeeping() Housekeeping {
	return Housekeeping{
		Interval:               Duration(5 * time.Minute),
		IdleTimeout:            Duration(10 * time.Second),
		IdleThresholdRPS:       10,
		RequestQuota:           5000,
		OrphanSweepInterval:    Duration(24 * time.Hour),
		OrphanMinAge:           Duration(24 * time.Hour),
		ManifestUploadInterval: Duration(60 * time.Second),
		VerifyInterval:         Duration(24 * time.Hour),
		RecoveryTestInterval:   Duration(30 * time.Minute),
	}
}
