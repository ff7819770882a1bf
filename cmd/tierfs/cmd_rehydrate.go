package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

func rehydrateCommand(p *program) *cobra.Command {
	var what admin.RehydrateRequest
	var topics config.TopicFilter
	var bandwidth string
	var asJSON bool
	cmd := p.onMountPoint("rehydrate [MOUNTPOINT]", "Download evicted segments, or turn tiering off",
		func(ctx context.Context, c *admin.Client) error {
			rate, err := config.ParseRate(bandwidth)
			if err != nil {
				return human.Usage(fmt.Errorf("--bandwidth %q %w", bandwidth, err))
			}
			if rate > 0 && lacksUnit(bandwidth) {
				p.warn(fmt.Sprintf("--bandwidth %q has no unit, so the limit is %s/s; write it like 100MiB/s", bandwidth, human.Size(int64(rate))))
			}
			what.Bandwidth = int64(rate)
			what.Topic = topics.Encode()
			return p.rehydrate(ctx, c, what, asJSON)
		})
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		if what.Off && len(args) == 0 { // such as an empty variable in a script
			return human.Usage(errors.New("--off turns tiering off permanently and deletes objects, so it requires MOUNTPOINT"))
		}
		return nil
	}
	cmd.Long = `Download evicted segments and make them local files again, oldest first. The broker continues to
read and write. If the disk lacks space for all segments, nothing is changed. An interrupted
command continues when it is run again.

Rehydrated segments stay local for at least a day, unless the daemon restarts or disk usage exceeds
retention.disk_high_percent. To keep them longer, first raise retention.default_local_retention_age.

With --off, tiering is turned off for the topics, also after a restart: tierfs no longer uploads or
evicts their segments, and deletes their objects after retention.delete_grace. Without --topic,
this includes topics that are created later. --off requires MOUNTPOINT.`
	cmd.Example = `  # Make some topics local again, at a limited rate
  tierfs rehydrate --topic 'orders-*' --bandwidth 100MiB/s /var/lib/kafka

  # Stop using tierfs: download everything, and delete the objects
  tierfs rehydrate --off /var/lib/kafka`
	addTopicFlag(cmd.Flags(), &topics, "rehydrate only the topics that match `GLOB`, such as 'orders-*'")
	cmd.Flags().BoolVar(&what.Off, "off", false, "turn tiering off for these topics, and delete their objects")
	cmd.Flags().StringVar(&bandwidth, "bandwidth", "unlimited", "maximum download `RATE`, such as 100MiB/s; fetch.bandwidth also applies")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}

func (p *program) rehydrate(ctx context.Context, c *admin.Client, what admin.RehydrateRequest, asJSON bool) error {
	bar := report.NewBar(p.stderr, "rehydrating")
	result, err := acrossTakeovers(p, bar, func() (admin.RehydrateResult, error) {
		update, stop := p.showRehydration(bar)
		defer stop()

		request := what
		what.Resumed = true
		return c.Rehydrate(ctx, request, update)
	})
	if err = errors.Join(err, bar.Exit()); err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted: rehydrated segments stay local%s; run the command again to continue",
				human.When(what.Off, ", and tiering stays off where the command has already turned it off"))
		}
		return err
	}
	if asJSON {
		err = report.JSON(p.stdout, result)
	} else {
		err = report.Rehydrated(p.stdout, result, what.Off)
	}
	if filter := config.DecodeTopicFilter(what.Topic); len(filter) > 1 { // the daemon fails only if none matches
		err = errors.Join(err, ctl.CheckTopics(ctx, filter, p.warn, c))
	}
	if len(result.Stayed) == 0 {
		return err
	}
	var failed int64
	for _, s := range result.Stayed {
		failed += s.Segments
		if s.Reason == status.ReasonDamaged {
			err = errors.Join(err, errors.New("the objects of damaged segments are kept; repair the segments as `tierfs status` says, and run this command again"))
		}
	}
	return errors.Join(err, fmt.Errorf("%s could not be rehydrated; `tierfs check --deep` has the details", human.Quantity(failed, "segment")))
}

// stallNoticeInterval is how long rehydrate waits without progress before it says what it waits
// for, and the time between two such notices.
const stallNoticeInterval = 15 * time.Second

// showRehydration shows the reported progress, and prints a notice when there is none. The caller
// calls stop after the last report.
func (p *program) showRehydration(bar *progressbar.ProgressBar) (update func(admin.Progress), stop func()) {
	reports := make(chan admin.Progress)
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(stallNoticeInterval)
		defer ticker.Stop()
		most := int64(-1)
		what := "the mount to scan its directories" // precedes the first report
		for {
			select {
			case s, ok := <-reports:
				if !ok {
					return
				}
				report.ShowProgress(bar, s.Done, s.Total)
				if s.Done > most { // a retry that fails at the same offset is no progress
					most = s.Done
					what = "data from the store; `tierfs status` has the details"
					ticker.Reset(stallNoticeInterval)
				}
				if s.Done >= s.Total {
					ticker.Stop()
				}
			case <-ticker.C:
				_ = bar.Clear() // an error means that the terminal is gone
				fmt.Fprintln(p.stderr, "waiting for", what)
			}
		}
	})
	return func(s admin.Progress) { reports <- s }, func() { close(reports); wg.Wait() }
}
