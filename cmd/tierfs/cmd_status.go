package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/metrics/status"

	"github.com/spf13/cobra"
)

// watchInterval is the refresh interval of --watch.
const watchInterval = 2 * time.Second

func statusCommand(p *program) *cobra.Command {
	var o statusOptions
	cmd := p.onMountPoint("status [MOUNTPOINT | --from STORE]", "Show the health, data and uploads of a mount, or of a whole cluster",
		func(ctx context.Context, c *admin.Client) error {
			show := func() error { return p.showStatus(ctx, c, o) }
			if !o.watch {
				return show()
			}
			return p.watch(ctx, watchInterval, show)
		})
	cmd.Long = `Show the problems of a mount and how to fix them, then its local and remote data, its uploads and
its chunk cache. A user who cannot list the log directory sees only the problem codes.

A segment is active while the broker appends to it, sealed after the broker has rolled it,
uploaded when it is both on the disk and in the store, and remote after tierfs has evicted it.

With --from, show every broker of the clusters in a store, and their totals, from the summaries that
the mounts publish there. That works on any machine, and needs only read access. See
docs/operate.md#see-the-whole-cluster.

Without --check, the exit status only says whether the daemon or the store responded.`
	cmd.Example = `  # Show the status of the only mount on this machine
  tierfs status

  # Show the local and remote size of each topic
  tierfs status --topics /var/lib/kafka

  # Use the exit status in a monitoring script
  tierfs status --check /var/lib/kafka

  # Show all brokers of the cluster
  tierfs status --from s3://my-bucket/kafka`
	flags := addSettingFlags(cmd)
	showFromFlag(cmd, "show the clusters in this store")
	cmd.Flags().StringVar(&o.cluster, "cluster", "", "with --from, show only the cluster with this `ID`")
	cmd.Flags().BoolVar(&o.json, "json", false, "print JSON")
	cmd.Flags().BoolVar(&o.watch, "watch", false, "refresh every 2 seconds, or with --from every 30, until interrupted")
	cmd.Flags().BoolVar(&o.topics, "topics", false, "also list the topics")
	cmd.Flags().BoolVar(&o.check, "check", false, "print only the problems, and exit with status 1 if any is an error")
	onMount := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cluster, err := wantsCluster(cmd.Flags(), o)
		if err != nil {
			return err
		}
		if !cluster {
			return onMount(cmd, args)
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error { return p.clusterStatus(ctx, flags, o) })
	}
	return cmd
}

// statusOptions are the flags of `tierfs status`.
type statusOptions struct {
	json, watch, topics, check bool
	cluster                    string
}

// showStatus prints the status once. It returns errFound only with --check. Without that flag, the
// exit status only shows whether the daemon responded.
func (p *program) showStatus(ctx context.Context, c *admin.Client, o statusOptions) error {
	s, err := c.LastStatus(ctx, o.topics)
	if err != nil {
		return err
	}
	switch {
	case o.json && o.check:
		err = report.JSON(p.stdout, s.Problems)
	case o.json && s.Restricted: // a figure of zero would look like a fault
		err = report.JSON(p.stdout, map[string]any{
			"restricted": true, "problems": s.Problems, "stale_seconds": s.StaleSeconds, "version": s.Version, "mountpoint": s.Mountpoint,
		})
	case o.json:
		err = report.JSON(p.stdout, s)
	case o.check, s.Restricted:
		report.Problems(p.stdout, &s, time.Now())
	default:
		report.Problems(p.stdout, &s, time.Now())
		err = report.Status(p.stdout, &s)
	}
	if o.check && err == nil && hasErrors(s.Problems) {
		return errFound
	}
	return err
}

// clearScreen moves a terminal's cursor to the top and clears the screen.
const clearScreen = "\x1b[H\x1b[J"

func (p *program) watch(ctx context.Context, interval time.Duration, show func() error) error {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		if report.IsTerminal(p.stdout) {
			fmt.Fprint(p.stdout, clearScreen)
		}
		if err := show(); err != nil {
			if ctx.Err() != nil {
				return nil // interrupted by the user
			}
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// hasErrors reports whether any problem is an error rather than a warning.
func hasErrors(problems []status.Problem) bool {
	return slices.ContainsFunc(problems, func(p status.Problem) bool { return p.Severity == status.SeverityError })
}
