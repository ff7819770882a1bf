package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/admin"
)

func resumeCommand(p *program) *cobra.Command {
	cmd := p.onMountPoint("resume [MOUNTPOINT]", "Resume uploads, evictions and deletions",
		func(ctx context.Context, c *admin.Client) error { return p.setPaused(ctx, c, false) })
	cmd.Long = `Resume the uploads, evictions and deletions that "tierfs pause" has paused.`
	cmd.Example = `  # Resume after maintenance of the store
  tierfs resume /var/lib/kafka`
	return cmd
}
