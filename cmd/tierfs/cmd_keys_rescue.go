package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
)

func keysRescueCommand(p *program) *cobra.Command {
	var asJSON bool
	cmd := p.onMountPoint("rescue [MOUNTPOINT]", "Recover the store keys from a running mount whose identity is lost",
		func(ctx context.Context, c *admin.Client) error {
			result, err := c.RescueKeys(ctx)
			switch {
			case err != nil:
				return err
			case asJSON:
				return report.JSON(p.stdout, result)
			}
			p.adviseFor(ctx, c)
			_, err = fmt.Fprint(p.stdout, p.advice.Complete(report.RescueAdvice(result)))
			return err
		})
	cmd.Long = `Use this command if a mount's identity file is lost while its daemon is still running. First create
a new identity where the mount's settings expect it. The daemon then uses the old identity, which it
has in memory, to rewrite the store keys so that the new identity can decrypt and encrypt.

No data is rewritten, and the earlier recipients stay. "tierfs keys add" and "tierfs keys rotate"
refuse to run until you have removed the lost recipient. Identities that this daemon has never read
lose the ability to encrypt, so their mounts stop uploading. The output lists them.`
	cmd.Example = `  # Replace a deleted identity file
  tierfs keys new /etc/tierfs/identity.key
  tierfs keys rescue /var/lib/kafka`
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
