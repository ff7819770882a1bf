package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/volumeops"
	"github.com/tierfs/tierfs/internal/human"
)

func cacheCommand(p *program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cache",
		Short: "Empty or preload the cache of evicted data",
		Long: `tierfs keeps evicted data that was read recently in the chunk cache on the local disk.
"drop" empties that cache for a repeatable benchmark, and "warm" preloads it before a planned replay.`,
		Example: `  # Make the next read of any evicted segment go to the store
  tierfs cache drop /var/lib/kafka

  # Load the last six hours of a topic
  tierfs cache warm --since 6h --topic orders /var/lib/kafka`,
		Args: rejectUnknownCommand,
		RunE: func(*cobra.Command, []string) error {
			return human.Usage(errors.New("no command given; use `tierfs cache drop` or `tierfs cache warm`"))
		},
	}
	cmd.AddCommand(cacheDropCommand(p), cacheWarmCommand(p))
	return cmd
}

func cacheDropCommand(p *program) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "drop [PATH...]",
		Short: "Empty the chunk cache and the page cache, so that the next read is cold",
		Long: `Empty the chunk cache and the page cache for each PATH: a mount point, a partition directory or a
segment's .log file. Without PATH, the command applies to the only mount.

The next read of an evicted segment then goes to the store, and that of an uploaded segment to the
local disk. Segments that are active or not uploaded yet are skipped. A consumer that is reading the
selected segments waits for the store. Under TLS before Kafka 4.5, its connection may be closed.

The exit status is 1 if data remains cached because a process is reading it or has mapped it.`,
		Example: `  # Before each run of a cold-read benchmark
  tierfs cache drop

  # Only one partition
  tierfs cache drop /var/lib/kafka/orders-0`,
		RunE: func(cmd *cobra.Command, paths []string) error {
			paths, err := p.pathsOrOnlyMount(paths)
			if err != nil {
				return err
			}
			return interruptible(cmd.Context(), func(ctx context.Context) error {
				return p.dropCache(ctx, paths, asJSON)
			})
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// pathsOrOnlyMount returns paths, or the only mount point if there are none.
func (p *program) pathsOrOnlyMount(paths []string) ([]string, error) {
	if len(paths) > 0 {
		return paths, nil
	}
	point, err := p.mountArgument(nil)
	return []string{point}, err
}

func (p *program) dropCache(ctx context.Context, paths []string, asJSON bool) error {
	targets, err := volumeops.CacheTargets(p.runDir, paths)
	if err != nil {
		return err
	}
	bar := report.NewBar(p.stderr, "dropping segments", progressbar.OptionShowBytes(false))
	d, err := acrossTakeovers(p, bar, func() (volumeops.Dropped, error) {
		return volumeops.DropCache(ctx, targets, func(at admin.Progress) { report.ShowProgress(bar, at.Done, at.Total) })
	})
	if err = errors.Join(err, bar.Exit()); err != nil && d == (volumeops.Dropped{}) {
		return err
	}
	if asJSON {
		return errors.Join(err, report.JSON(p.stdout, d))
	}
	report.Dropped(p.stdout, d, err == nil)
	return err
}

func cacheWarmCommand(p *program) *cobra.Command {
	var asJSON bool
	var since string
	var topics config.TopicFilter
	cmd := &cobra.Command{
		Use:   "warm [PATH...]",
		Short: "Load evicted data into the chunk cache, to prepare a replay",
		Long: `Load the evicted segments of each PATH into the chunk cache, oldest first. PATH is a mount point, a
partition directory or a segment's .log file. With --topic, PATH defaults to the only mount.
Consumers' reads have priority.

The data stays cached until newer reads need its space. If it does not fit, the command loads the
oldest part, names the setting to raise, and exits with status 1. After an interruption, run the
command again to continue.`,
		Example: `  # The last six hours of a topic
  tierfs cache warm --since 6h --topic orders /var/lib/kafka

  # One partition, starting at a date
  tierfs cache warm --since 2026-03-01 /var/lib/kafka/orders-0`,
		RunE: func(cmd *cobra.Command, paths []string) (err error) {
			if len(paths)+len(topics) == 0 {
				return human.Usage(errors.New("no path given; name a mount point, a partition directory or a segment, or use --topic"))
			}
			var from time.Time
			if cmd.Flags().Changed("since") {
				if from, err = config.ParseTime(since, time.Now(), time.Local); err != nil {
					return human.Usage(fmt.Errorf("--since: %w", err))
				}
			}
			paths, err = p.pathsOrOnlyMount(paths)
			if err != nil {
				return err
			}
			return interruptible(cmd.Context(), func(ctx context.Context) error {
				return p.warmCache(ctx, paths, from, topics, asJSON)
			})
		},
	}
	addTopicFlag(cmd.Flags(), &topics, "load only the topics that match `GLOB`, such as 'orders-*'")
	cmd.Flags().StringVar(&since, "since", "", "load only the records at or after `TIME`: a time with its zone, a date, or a duration such as 6h")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func (p *program) warmCache(ctx context.Context, paths []string, since time.Time, topics config.TopicFilter, asJSON bool) error {
	targets, err := volumeops.CacheTargets(p.runDir, paths)
	if err != nil {
		return err
	}
	what := admin.CacheRequest{Since: since, Topic: topics.Encode()}
	bar := report.NewBar(p.stderr, "warming")
	r, err := acrossTakeovers(p, bar, func() (admin.WarmResult, error) {
		return volumeops.WarmCaches(ctx, targets, what, func(at admin.Progress) { report.ShowProgress(bar, at.Done, at.Total) })
	})
	err = errors.Join(err, bar.Exit())
	if err == nil { // only now have the daemons read all directories
		var mounts []*admin.Client
		for _, t := range targets {
			mounts = append(mounts, t.Client)
		}
		err = ctl.CheckTopics(ctx, topics, p.warn, mounts...)
	}
	if err != nil && r == (admin.WarmResult{}) {
		return err
	}
	if asJSON {
		return errors.Join(err, report.JSON(p.stdout, r))
	}
	report.Warmed(p.stdout, r, since)
	return err
}
