package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/daemon"
	"github.com/tierfs/tierfs/internal/estimate"
	"github.com/tierfs/tierfs/internal/retention"
	"github.com/tierfs/tierfs/internal/settings"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/tier"
)

// estimateFlags are the settings that have a flag of their own in `tierfs estimate`.
var estimateFlags = []struct{ name, path, help string }{
	{"local-retention", "retention.default_local_retention_age", "keep segments local for this `DURATION`, unless a topic rule sets another (default 1d)"},
	{"disk-price", "prices.disk_gib_month", "`PRICE` of a GiB of the broker's disk per month (default 0.08 USD)"},
	{"storage-price", "prices.storage_gib_month", "`PRICE` of a GiB in the store per month (default 0.023 USD)"},
	{"write-price", "prices.writes_1000", "`PRICE` of 1,000 write requests (default 0.005 USD)"},
	{"cache-size", "cache.size", "maximum `SIZE` of the chunk cache (default 4GiB)"},
	{"layout", "mount.layout", "`LAYOUT` of the directories: auto, kafka, iggy or generic (default auto)"},
}

func (p *program) estimateCommand() *cobra.Command {
	var asJSON bool
	flags := &settingFlags{}
	cmd := &cobra.Command{
		Use:   "estimate DIR...",
		Short: "Estimate how much disk space and money tierfs would save",
		Long: `Estimate reads log directories that tierfs does not manage yet. It shows for each topic what
would stay local and what would move to the store, then the disk space saved and the monthly cost
before and after.

The broker can keep running. The command changes nothing, needs neither root nor a store, and uses
the same retention rules and settings file as a mount. See docs/estimate.md for its assumptions.`,
		Example: `  # What would tierfs save with the default local retention of one day?
  tierfs estimate /var/lib/kafka

  # Keep six hours local on two disks, with your own prices
  tierfs estimate --local-retention 6h --disk-price 0.10 --storage-price 0.015 /data1/kafka /data2/kafka

  # Apply the topic rules of a settings file, and print JSON
  tierfs estimate --config tierfs.toml --json /var/lib/kafka`,
		Args: func(_ *cobra.Command, dirs []string) error {
			if len(dirs) == 0 {
				return errors.New("name at least one log directory, such as `tierfs estimate /var/lib/kafka`")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, dirs []string) error {
			return interruptible(cmd.Context(), func(ctx context.Context) error { return p.estimate(ctx, flags, dirs, asJSON) })
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the estimate as JSON")
	cmd.Flags().StringVar(&flags.file, "config", "", "settings `FILE` (default "+config.DefaultFile+" if it exists)")
	for _, f := range estimateFlags {
		cmd.Flags().Var(&settingFlag{into: &flags.settings, key: config.Key{Path: f.path}, flag: f.name}, f.name, f.help)
	}
	return cmd
}

// estimateResult is what `tierfs estimate --json` prints.
type estimateResult struct {
	*estimate.Report
	Cost *estimate.Cost `json:"cost"` // null if prices are missing
}

func (p *program) estimate(ctx context.Context, flags *settingFlags, dirs []string, asJSON bool) error {
	c, warnings, err := estimateSettings(flags.input(p))
	if err != nil {
		return err
	}
	bar := p.progress("reading segments", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
	options := estimateOptions(c)
	options.Progress = func(done, total int64) { showProgress(bar, done, total) }
	report, err := estimate.Run(ctx, dirs, options)
	_ = bar.Finish() // an error means that the terminal is gone
	if err != nil {
		return err
	}
	cost, missing := estimate.CostOf(report, c)
	if cost == nil {
		warnings = append(warnings, fmt.Sprintf("the cost is not estimated; set %s in %s", strings.Join(missing, ", "), c.Prices.Currency))
	}
	report.Warnings = append(append(report.Warnings, warnings...), unmatchedRules(c, report)...)
	result := estimateResult{report, cost}
	if asJSON {
		err = printJSON(p.stdout, result)
	} else {
		err = printEstimate(p.stdout, result, c)
	}
	if n := len(report.Unreadable); n > 0 && err == nil {
		return fmt.Errorf("the estimate leaves out %s that could not be read, such as %s; run the command as the broker's user if permissions are the cause",
			english.Plural(n, "directory", "directories"), report.Unreadable[0])
	}
	return err
}

// estimateSettings loads the settings. The packages make the default file readable by root only,
// which must not keep other users from running an estimate.
func estimateSettings(in config.Input) (c *config.Config, warnings []string, err error) {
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
	for _, doubt := range c.Doubts() {
		warnings = append(warnings, doubt.Error())
	}
	return c, warnings, nil
}

func estimateOptions(c *config.Config) estimate.Options {
	return estimate.Options{
		Layout: settings.Layout(c), QuietTime: c.Mount.GenericQuietTime.Std(),
		Rule: func(topic string) retention.Rule { return retention.Rule(settings.Retention(c, topic)) },
		ShareGroup: func(cluster string) string {
			if group := settings.Sharing(c).Group; group != tier.ShareByCluster {
				return group
			}
			return cluster
		},
		Reserve:   daemon.DirtyReserve,
		CacheSize: int64(c.Cache.Size), CacheSizePercent: c.Cache.SizePercent,
		DiskHighPercent: c.Retention.DiskHighPercent,
		Now:             time.Now(),
	}
}

// unmatchedRules returns a warning for each topic rule that applies to none of the topics.
func unmatchedRules(c *config.Config, r *estimate.Report) (warnings []string) {
	var topics []string
	for _, t := range r.Topics {
		topics = append(topics, t.Name)
	}
	if broker, err := layout.Find(r.Directories[0].Layout, 0); err == nil {
		_, warnings = settings.IdleRules(broker, c.Retention.Topic, topics)
	}
	return warnings
}
