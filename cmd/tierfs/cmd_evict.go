package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/metrics/health"
)

// evictOptions are the flags of `tierfs evict`.
type evictOptions struct {
	admin.EvictRequest
	topics       config.TopicFilter
	dryRun, json bool
}

func evictCommand(p *program) *cobra.Command {
	var o evictOptions
	cmd := p.onMountPoint("evict [MOUNTPOINT]", "Upload and evict segments now, and explain why others stay local",
		func(ctx context.Context, c *admin.Client) error { return p.evict(ctx, c, o) })
	cmd.Long = `Upload the segments whose local retention has expired, and free their disk space. The daemon does
the same in the background; this command waits for the result. With --all, retention is ignored.

Evict also repairs the segments that the status reports as damaged, whatever their retention is. The
object replaces a file only if it has every valid batch of that file. Evict also puts back the
segments that were removed from the middle of a log.

The output lists the segments that stayed local, with the reason and the fix.

The exit status is 1 if an upload, an eviction or a repair failed, if the store is unreachable, if
the encryption key is missing or wrong, if a problem in the status restricts eviction, or if the
broker's checkpoints or a partition's .tierfs-partition file cannot be read. Status 0 does not mean
that everything was evicted: segments can stay local for the other reasons in the output.
With --dry-run, predicted failures do not change the exit status.`
	cmd.Example = `  # Show what could be evicted, without changing anything
  tierfs evict --all --dry-run

  # Evict as much as possible of some topics
  tierfs evict --all --topic 'orders-*' /var/lib/kafka`
	addTopicFlag(cmd.Flags(), &o.topics, "evict only the topics that match `GLOB`, such as 'orders-*'")
	cmd.Flags().BoolVar(&o.All, "all", false, "also evict segments that are still within local retention")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "only show what would be uploaded and evicted")
	cmd.Flags().BoolVar(&o.json, "json", false, "print JSON")
	return cmd
}

func (p *program) evict(ctx context.Context, c *admin.Client, o evictOptions) error {
	o.Topic = o.topics.Encode()
	bar := report.NewBar(p.stderr, "evicting")
	step := func(s admin.EvictStep) {
		if s.Why != "" {
			_ = bar.Clear() // an error means that the terminal is gone
			fmt.Fprintf(p.stderr, "waiting for %s: %s\n", s.Segment, health.ReasonLabel(s.Why))
		}
		report.ShowProgress(bar, s.Done, s.Total)
	}
	eviction := ctl.Eviction{EvictRequest: o.EvictRequest, DryRun: o.dryRun, Step: step, Warn: p.warn}
	result, err := acrossTakeovers(p, bar, func() (admin.EvictResult, error) { return eviction.Run(ctx, c) })
	err = errors.Join(err, bar.Exit())
	if err != nil && len(result.Stayed) == 0 && result.Uploaded+result.Shared+result.Evicted+result.Repaired == 0 {
		return err
	}
	if err == nil && result.ManifestsPending {
		p.warn("the manifests could not be written, so cat, topics, attach and restore may not find new partitions yet; the daemon keeps retrying")
	}
	explained := report.ExplainEviction(result, o.dryRun)
	if o.json {
		return errors.Join(err, report.JSON(p.stdout, explained))
	}
	report.Evicted(p.stdout, explained)
	return err
}
