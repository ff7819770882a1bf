package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/human"
)

func lsCommand(p *program) *cobra.Command {
	var asJSON bool
	cmd := p.onMountPath("ls [MOUNTPOINT[/TOPIC | /PARTITION]]", "List the partitions of a mount or a topic, or the segments of a partition",
		func(ctx context.Context, path string) error { return p.ls(ctx, path, asJSON) })
	cmd.Long = `For a mount or a topic, list the partitions with their local and remote sizes. For a partition,
list the segments: their offsets, their state, and why and until when each stays local.

If the machine has exactly one mount, the name of a topic or a partition is enough.`
	cmd.Example = `  # List all partitions of a mount
  tierfs ls /var/lib/kafka

  # List the partitions of the topic "orders"
  tierfs ls /var/lib/kafka/orders

  # List the segments of a partition of the only mount, as JSON
  tierfs ls --json orders-0`
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || !ctl.IsBareName(args[0]) {
			return run(cmd, args)
		}
		point, err := p.mountArgument(nil)
		if err != nil { // not a usage error: the argument may be a path that is not mounted
			return fmt.Errorf("%s is not inside a mount, and %s", args[0], err.Error())
		}
		return run(cmd, []string{filepath.Join(point, args[0])})
	}
	return cmd
}

func (p *program) ls(ctx context.Context, path string, asJSON bool) error {
	list, err := ctl.List(ctx, p.runDir, path)
	if list.Unread > 0 {
		p.warn(fmt.Sprintf("the list is incomplete: the mount has %s still to be read", human.Quantity(list.Unread, "directory")))
	}
	switch {
	case err != nil:
		return err
	case list.IsPartition && asJSON:
		return report.JSON(p.stdout, list.Segments)
	case list.IsPartition:
		return report.Segments(p.stdout, list.Segments)
	case asJSON:
		return report.JSON(p.stdout, list.Partitions)
	}
	return report.Partitions(p.stdout, list.Partitions)
}
