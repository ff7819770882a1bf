package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/admin"
)

func pauseCommand(p *program) *cobra.Command {
	cmd := p.onMountPoint("pause [MOUNTPOINT]", "Pause uploads, evictions and deletions",
		func(ctx context.Context, c *admin.Client) error { return p.setPaused(ctx, c, true) })
	cmd.Long = `Pause uploads, evictions and deletions in the store until "tierfs resume". The broker continues to
read and write, so the disk fills up in the meantime. The pause survives a daemon crash and an
upgrade, but not an unmount.`
	cmd.Example = `  # Pause during maintenance of the store
  tierfs pause /var/lib/kafka`
	return cmd
}

func (p *program) setPaused(ctx context.Context, c *admin.Client, paused bool) error {
	before, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	if err := c.Pause(ctx, paused); err != nil {
		return err
	}
	var done string
	switch {
	case paused && before.Paused:
		done = "already paused"
	case paused:
		done = "paused uploads, evictions and deletions; reads and writes continue"
	case before.Paused:
		done = "resumed uploads, evictions and deletions"
	default:
		done = "not paused, so there is nothing to resume"
	}
	fmt.Fprintf(p.stdout, "%s: %s\n", before.Mountpoint, done)
	return nil
}
