package estimate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

// Result is what `tierfs estimate --json` prints.
type Result struct {
	*Report
	Cost *Cost `json:"cost"` // null if prices are missing
}

// LoadSettings loads the settings. The packages make the default file readable by root only,
// which must not keep other users from running an estimate.
func LoadSettings(in config.Input) (c *config.Config, warnings []string, err error) {
	c, err = settings.Load(in)
	if in.File == "" && errors.Is(err, fs.ErrPermission) {
		warnings = append(warnings, config.DefaultFile+" is not readable by this user, so its topic rules and prices "+
			"are not applied; pass a readable copy with --config")
		in.File = os.DevNull
		c, err = settings.Load(in)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, suspect := range c.Warnings() {
		warnings = append(warnings, suspect.Error())
	}
	return c, warnings, nil
}

// ForSettings estimates the space and the cost of a mount with the settings c. warnings are those
// of [LoadSettings], and progress is [Options.Progress].
func ForSettings(ctx context.Context, dirs []string, c *config.Config, warnings []string, progress func(done, total int64)) (Result, error) {
	o := optionsOf(c)
	o.Progress = progress
	report, err := Run(ctx, dirs, o)
	if err != nil {
		return Result{}, err
	}
	report.Warnings = append(report.Warnings, warnings...)
	cost, missing := CostOf(report, c)
	if cost == nil {
		report.Warnings = append(report.Warnings, fmt.Sprintf("the cost is not estimated; set %s in %s", strings.Join(missing, ", "), c.Prices.Currency))
	}
	report.Warnings = append(report.Warnings, unmatchedRules(c, report)...)
	return Result{report, cost}, nil
}

func optionsOf(c *config.Config) Options {
	var backupInterval time.Duration
	if c.Backup.Enabled {
		backupInterval = c.Backup.Interval.Std()
	}
	return Options{
		Layout: settings.Layout(c), QuietTime: c.Mount.GenericQuietTime.Std(),
		Rule:            func(topic string) retention.Rule { return retention.Rule(settings.Retention(c, topic)) },
		EvictsCompacted: func(topic string) bool { return c.Retention.For(topic).EvictCompacted },
		Compression:     func(topic string) bucket.Mode { return settings.Compression(c, topic) },
		History:         c.HistoryOf,
		BackupInterval:  backupInterval, DeleteGrace: c.Retention.DeleteGrace.Std(),
		ManifestInterval:     c.Housekeeping.ManifestUploadInterval.Std(),
		HousekeepingInterval: c.Housekeeping.Interval.Std(),
		SweepInterval:        min(c.Housekeeping.OrphanSweepInterval, c.Housekeeping.VerifyInterval).Std(),
		RecoveryTestInterval: c.Housekeeping.RecoveryTestInterval.Std(),
		AsksKafka:            c.Kafka.BootstrapServers != "",
		ShareGroup: func(cluster string) string {
			if group := settings.Sharing(c).Group; group != membership.ByCluster {
				return group
			}
			return bucket.GroupOf(cluster)
		},
		Reserve:   daemon.DirtyReserve,
		CacheSize: int64(c.Cache.Size), CacheSizePercent: c.Cache.SizePercent,
		DiskHighPercent: c.Retention.DiskHighPercent,
		FetchBandwidth:  int64(c.Fetch.Bandwidth),
		Now:             time.Now(),
	}
}

// unmatchedRules returns a warning for each topic rule that applies to none of the topics.
func unmatchedRules(c *config.Config, r *Report) (warnings []string) {
	var topics []string
	for _, t := range r.Topics {
		topics = append(topics, t.Name)
	}
	if broker, err := layout.Find(r.Directories[0].Layout, 0); err == nil {
		_, warnings = settings.IdleRules(broker, c.Retention.Topic, topics)
	}
	return warnings
}
