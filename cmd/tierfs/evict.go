package main

import (
	"context"
	"errors"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
)

func (p *program) evictCommand() *cobra.Command {
	var what admin.EvictRequest
	cmd := p.onWhole("evict MOUNTPOINT", "Upload and evict now what retention says is due, and say what stayed and why",
		func(ctx context.Context, c *admin.Client) error { return p.evict(ctx, c, what) })
	cmd.Flags().StringVar(&what.Topic, "topic", "", `only topics that match, such as "orders-*"`)
	cmd.Flags().BoolVar(&what.All, "all", false, "everything that may go, not only what is due")
	return cmd
}

func (p *program) evict(ctx context.Context, c *admin.Client, what admin.EvictRequest) error {
	bar := p.progress("evicting")
	result, err := c.Evict(ctx, what, func(s admin.EvictStep) {
		if s.Why != "" {
			_ = bar.Clear() // an error means that the terminal is gone
			fmt.Fprintf(p.stderr, "waiting for %s: %s\n", s.Segment, s.Why)
		}
		showProgress(bar, s.Done, s.Total)
	})
	if err = errors.Join(err, bar.Exit()); err == nil {
		err = p.checkTopic(ctx, c, what.Topic) // only now has the daemon read all directories
	}
	if err != nil && len(result.Stayed) == 0 {
		return err
	}
	return errors.Join(err, p.printEvicted(result))
}

func (p *program) printEvicted(result admin.EvictResult) error {
	fmt.Fprintf(p.stdout, "uploaded %s%s\nevicted %s%s\n",
		segments(result.Uploaded, result.UploadedBytes), before(result.UploadedBefore, result.UploadedBeforeBytes),
		segments(result.Evicted, result.EvictedBytes), before(result.EvictedBefore, result.EvictedBeforeBytes))
	if len(result.Stayed) == 0 {
		return nil
	}
	table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "STAYED BECAUSE\tSEGMENTS\tSIZE")
	for _, s := range result.Stayed {
		fmt.Fprintf(table, "%s\t%d\t%s\n", s.Reason, s.Segments, size(s.Bytes))
	}
	return table.Flush()
}

func segments(n, bytes int64) string { return fmt.Sprintf("%d segments, %s", n, size(bytes)) }

// before describes what had been done when the command began; "" if nothing.
func before(n, bytes int64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" (%s before)", segments(n, bytes))
}
