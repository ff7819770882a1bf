package config

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// Validate checks every value on its own and against the other values, without accessing any file.
// It returns an *Error for the first invalid setting. CheckStore and Resolve check the settings
// that only a mount needs.
func (c *Config) Validate() error {
	v := &validator{cfg: c, keys: make(map[string]key)}
	for _, k := range c.keys() {
		v.keys[k.path] = k
	}
	v.mount()
	v.store()
	v.transfers()
	v.cache()
	v.retention()
	v.topics()
	v.backup()
	v.kafka()
	v.encryption()
	v.housekeeping()
	v.word("log.level", c.Log.Level)
	v.admin()
	if v.err == nil {
		return nil
	}
	return v.err
}

// validator records the first error.
type validator struct {
	cfg  *Config
	keys map[string]key
	err  *Error
}

// must records an error about a key unless ok is true.
func (v *validator) must(ok bool, path, problem, remedy string) {
	if ok || v.err != nil {
		return
	}
	k := v.keys[path]
	value := k.quoted()
	if written, ok := v.cfg.written[path]; ok && strings.HasPrefix(value, `"`) {
		value = strconv.Quote(written)
	}
	v.err = &Error{Where: v.cfg.Origin(path).Where, Key: path, Value: k.shown(value), Problem: problem, Remedy: remedy}
}

// word requires one of the key's allowed values.
func (v *validator) word(path, value string) {
	allowed := v.keys[path].words()
	v.must(slices.Contains(allowed, value), path, "is not known", fmt.Sprintf("use one of %q", allowed))
}

func (v *validator) between(path string, n, low, high int) {
	v.must(n >= low && n <= high, path, "is out of range", fmt.Sprintf("use %d to %d", low, high))
}

func (v *validator) size(path string, n, low, high Bytes) {
	v.must(n >= low && n <= high, path, "is out of range", fmt.Sprintf("use %s to %s", low, high))
}

// duration requires a value from low to high, or one of the keywords.
func (v *validator) duration(path string, d, low, high Duration, words ...Duration) {
	allowed := fmt.Sprintf("use %s to %s", low, high)
	for _, w := range words {
		if d == w {
			return
		}
		allowed += fmt.Sprintf(" or %q", w)
	}
	v.must(d >= low && d <= high, path, "is out of range", allowed)
}

// rate requires no limit, or a limit that transfers a chunk in reasonable time.
func (v *validator) rate(path string, r Rate) {
	low := Rate(64 * KiB)
	v.must(r >= low, path, "is too low", fmt.Sprintf("use %s or more, or %q", low, UnlimitedRate))
}

const year = Duration(365 * 24 * time.Hour)

func (v *validator) mount() {
	m := &v.cfg.Mount
	v.word("mount.layout", m.Layout)
	v.word("mount.writes", m.Writes)
	v.word("mount.disk_pacing", m.DiskPacing)
	v.size("mount.read_ahead", m.ReadAhead, 4*KiB, 16*MiB)
	v.duration("mount.generic_quiet_time", m.GenericQuietTime, 0, year)
}

func (v *validator) store() {
	s := &v.cfg.Store
	v.must(s.Volume == "" || bucket.ValidName(s.Volume), "store.volume", "is not a valid name",
		"use up to 63 letters, digits, dots, dashes and underscores, starting with a letter or digit")
	v.must(bucket.ValidGroup(s.Share), "store.share", "is not a valid name", `use "auto", "off", or up to 63 letters, digits, dots, dashes and underscores`)
	v.must(s.SharePrefix == "" || objstore.CheckKey(s.SharePrefix) == nil, "store.share_prefix",
		"is not a valid key prefix",
		`use names joined by "/", without a leading or trailing slash`)
	v.must(s.Prefix == "" || objstore.CheckKey(s.Prefix) == nil, "store.prefix", "is not a valid key prefix",
		`use names joined by "/", without a leading or trailing slash`)
	v.word("store.verify_uploads", s.VerifyUploads)
	v.word("store.compression", s.Compression)
	v.duration("store.connection_idle_timeout", s.ConnectionIdleTimeout, Duration(100*time.Millisecond), Duration(time.Hour))
	v.must(s.Proxy == "" || isURL(s.Proxy), "store.proxy", "is not a URL", `write it like "http://proxy:3128"`)
	if s.Backend != "" {
		v.word("store.backend", s.Backend)
	}
	for _, wrong := range []*location.SettingError{s.S3.Check(), s.GCS.Check(), s.Azure.Check()} {
		if wrong != nil {
			v.must(false, wrong.Key, wrong.Problem, wrong.Remedy)
		}
	}
}

func isURL(s string) bool {
	u, err := url.Parse(s)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
}

func (v *validator) transfers() {
	u := &v.cfg.Upload
	f := &v.cfg.Fetch
	second := Duration(time.Second)
	v.between("upload.concurrency", u.Concurrency, 1, 256)
	v.duration("upload.loop_backoff_max", u.LoopBackoffMax, Duration(100*time.Millisecond), Duration(time.Hour))
	v.duration("upload.segment_timeout", u.SegmentTimeout, second, Duration(24*time.Hour))
	v.rate("upload.bandwidth", u.Bandwidth)
	v.between("fetch.concurrency", f.Concurrency, 1, 4096)
	v.duration("fetch.timeout", f.Timeout, second, Duration(time.Hour), Auto, Block)
	v.must(f.MaxBlocked == CountAuto || f.MaxBlocked >= 1, "fetch.max_blocked", "is out of range",
		`use 1 or more, or "auto"`)
	v.duration("fetch.busy_timeout", f.BusyTimeout, Duration(time.Millisecond), Duration(time.Hour))
	v.rate("fetch.bandwidth", f.Bandwidth)
	isSize := Bytes(f.Memory) >= 8*MiB && f.Memory <= 1<<40
	v.must(isSize || f.Memory == BytesAuto, "fetch.memory", "is out of range",
		`use "auto", or 8 MiB to 1 TiB with its unit, such as "512 MiB"`)
	for _, name := range f.Deny {
		v.must(name != "" && strings.TrimSpace(name) == name, "fetch.deny",
			"contains a name that is empty or surrounded by spaces", "list names of processes")
	}
}

func (v *validator) cache() {
	c := &v.cfg.Cache
	v.size("cache.chunk_size", c.ChunkSize, 1*MiB, 64*MiB)
	v.must(c.ChunkSize%4096 == 0, "cache.chunk_size", "is not a multiple of 4096", "use whole MiB")
	v.must(c.Size >= 2*c.ChunkSize, "cache.size", "is too small", fmt.Sprintf("use at least two chunks, %s, or \"unlimited\"", 2*c.ChunkSize))
	v.between("cache.size_percent", c.SizePercent, 1, 100)
	v.between("cache.max_objects", c.MaxObjects, 1, 1<<30)
	v.between("cache.readahead_max", c.ReadaheadMax, 0, 64)
	v.between("cache.low_watermark_percent", c.LowWatermarkPercent, 1, 100)
	v.duration("cache.trim_min_interval", c.TrimMinInterval, 0, Duration(time.Hour))
	v.size("cache.memory", c.Memory, 1*MiB, 1<<40)
}

func (v *validator) retention() {
	r := &v.cfg.Retention
	v.duration("retention.default_local_retention_age", r.DefaultLocalRetentionAge, 0, 100*year, Unlimited)
	v.between("retention.disk_high_percent", r.DiskHighPercent, 1, 100)
	v.acceptRisks(r.AcceptRisks)
	v.between("retention.disk_low_percent", r.DiskLowPercent, 1, 100)
	v.must(r.DiskLowPercent < r.DiskHighPercent, "retention.disk_low_percent", "is not below disk_high_percent",
		fmt.Sprintf("use less than %d", r.DiskHighPercent))
	v.duration("retention.delete_grace", r.DeleteGrace, 0, year)
	v.between("retention.delete_batch_per_pass", r.DeleteBatchPerPass, 1, 1<<20)
	v.between("retention.delete_pending_per_partition", r.DeletePendingPerPartition, 1, 1<<30)
}

func (v *validator) backup() {
	b := &v.cfg.Backup
	v.duration("backup.interval", b.Interval, Duration(2*time.Second), Duration(24*time.Hour))
	v.duration("backup.keep_deleted", b.KeepDeleted, 0, year)
	v.duration("backup.history", b.History, 0, year)
}

func (v *validator) kafka() {
	k := &v.cfg.Kafka
	v.duration("kafka.auto_seed_timeout", k.AutoSeedTimeout, Duration(time.Second), Duration(time.Minute))
	if k.BootstrapServers == "" {
		const problem, remedy = "needs a connection to Kafka", "set kafka.bootstrap_servers too"
		v.must(k.CommandConfig == "", "kafka.command_config", problem, remedy)
		v.must(!k.TopicConfigs, "kafka.topic_configs", problem, remedy)
		v.must(k.AcceptPlansFrom == "", "kafka.accept_plans_from", problem, remedy)
		return
	}
	_, err := kafka.ParseAddresses(k.BootstrapServers)
	if wrong, ok := errors.AsType[*kafka.AddressError](err); ok {
		v.must(false, "kafka.bootstrap_servers", "has an entry that "+wrong.Problem, `write it like "kafka-1:9092,kafka-2:9092"`)
	}
	invalid := func(url string) bool {
		_, err := StoreURL(strings.TrimSpace(url), "")
		return err != nil
	}
	stores := strings.Split(k.AcceptPlansFrom, ",")
	v.must(k.AcceptPlansFrom == "" || !slices.ContainsFunc(stores, invalid), "kafka.accept_plans_from",
		"is not a list of stores", `write it like "s3://my-bucket/kafka,s3://other-bucket/kafka"`)
}

func (v *validator) admin() {
	if v.cfg.Admin.Listen == "" {
		return
	}

	_, port, err := net.SplitHostPort(v.cfg.Admin.Listen)
	v.must(err == nil && port != "", "admin.listen", "is not an address",
		`write it like "127.0.0.1:9464", or "" for none`)

	n, _ := strconv.Atoi(port) // 0 for a service name, and the nearest int after an overflow
	v.must(n >= 0 && n <= 65535, "admin.listen", "has a port that is out of range", "use a port from 0 to 65535")
}

func (v *validator) housekeeping() {
	h := &v.cfg.Housekeeping
	second, day := Duration(time.Second), Duration(24*time.Hour)
	v.duration("housekeeping.interval", h.Interval, second, day)
	v.duration("housekeeping.idle_timeout", h.IdleTimeout, 0, day)
	v.between("housekeeping.idle_threshold_rps", h.IdleThresholdRPS, 0, 1<<30)
	v.between("housekeeping.request_quota", h.RequestQuota, 1, 1<<30)
	v.duration("housekeeping.orphan_sweep_interval", h.OrphanSweepInterval, Duration(time.Minute), year)
	v.duration("housekeeping.orphan_min_age", h.OrphanMinAge, Duration(time.Hour), year)
	v.duration("housekeeping.manifest_upload_interval", h.ManifestUploadInterval, second, day)
	v.duration("housekeeping.verify_interval", h.VerifyInterval, Duration(time.Minute), year)
	v.duration("housekeeping.recovery_test_interval", h.RecoveryTestInterval, second, year)
}

// riskCodes lists the problem codes that restrict eviction, and that retention.accept_risks may
// therefore contain.
var riskCodes = []string{
	"identity-lost",
	"lifecycle-doubt",
	"lifecycle-loss",
	"recovery-fails",
}

// acceptRisks checks retention.accept_risks.
func (v *validator) acceptRisks(codes []string) {
	unknown := slices.ContainsFunc(codes, func(code string) bool { return !slices.Contains(riskCodes, code) })
	v.must(!unknown, "retention.accept_risks", "lists a code that is not a risk", "use any of "+strings.Join(riskCodes, ", "))
}
