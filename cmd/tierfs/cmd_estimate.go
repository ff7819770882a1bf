package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/dustin/go-humanize/english"
	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/config"
)

// estimateFlags are the settings that have a flag of their own in `tierfs estimate`.
var estimateFlags = []struct{ name, path, help string }{
	{"local-retention", "retention.default_local_retention_age", "keep segments local for this `DURATION`, unless a topic rule sets another (default 1d)"},
	{"disk-price", "prices.disk_gib_month", "`PRICE` of a GiB of the broker's disk per month (default 0.08 USD)"},
	{"storage-price", "prices.storage_gib_month", "`PRICE` of a GiB in the store per month (default 0.023 USD)"},
	{"write-price", "prices.writes_1000", "`PRICE` of 1,000 write requests (default 0.005 USD)"},
	{"compression", "store.compression", "compression `MODE` of uploads: off, auto or zstd (default off)"},
	{"cache-size", "cache.size", "maximum `SIZE` of the chunk cache (default 4GiB)"},
	{"layout", "mount.layout", "`LAYOUT` of the directories: auto, kafka, iggy or generic (default auto)"},
}

func estimateCommand(p *program) *cobra.Command {
	var asJSON bool
	flags := &settingFlags{}
	cmd := &cobra.Command{
		Use:   "estimate DIR...",
		Short: "Estimate how much disk space and money tierfs would save",
		Long: `Estimate reads log directories that tierfs does not manage yet. It shows for each topic what
would stay local and what would move to the store, then the disk space saved and the monthly cost
before and after. It also compresses samples of the segments to show what compression would save.

The broker can keep running. The command changes nothing, needs neither root nor a store, and uses
the same retention rules and settings file as a mount. See docs/reference/measuring.md for its assumptions.`,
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
			return interruptible(cmd.Context(), func(ctx context.Context) error {
				return p.estimate(ctx, flags, dirs, asJSON)
			})
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the estimate as JSON")
	cmd.Flags().StringVar(&flags.file, "config", "", "settings `FILE` (default "+config.DefaultFile+" if it exists)")
	for _, f := range estimateFlags {
		cmd.Flags().Var(&settingFlag{into: &flags.settings, key: config.Key{Path: f.path}, flag: f.name}, f.name, f.help)
	}
	return cmd
}

func (p *program) estimate(ctx context.Context, flags *settingFlags, dirs []string, asJSON bool) error {
	c, warnings, err := estimate.LoadSettings(flags.input(p))
	if err != nil {
		return err
	}
	bar := report.NewBar(p.stderr, "reading segments", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
	result, err := estimate.ForSettings(ctx, dirs, c, warnings, func(done, total int64) {
		report.ShowProgress(bar, done, total)
	})
	_ = bar.Finish() // an error means that the terminal is gone
	if err != nil {
		return err
	}
	if asJSON {
		err = report.JSON(p.stdout, result)
	} else {
		err = report.Estimate(p.stdout, result, c)
	}
	if n := len(result.Unreadable); n > 0 && err == nil {
		return fmt.Errorf("the estimate leaves out %s that could not be read, such as %s; run the command as the broker's user if permissions are the cause",
			english.Plural(n, "directory", "directories"), result.Unreadable[0])
	}
	return err
}
