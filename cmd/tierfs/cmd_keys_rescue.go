package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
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
				return printJSON(p.stdout, result)
			}
			p.adviseFor(ctx, c)
			_, err = fmt.Fprint(p.stdout, p.advice.Complete(rescueAdvice(result)))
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

// rescueAdvice describes the result of a rescue, and the next steps.
func rescueAdvice(r admin.RescuedKeys) string {
	text := fmt.Sprintf("rewrote %s; the identity of %s opens the store keys\n", human.Quantity(int64(r.Keys), "key"), r.Recipients)
	if len(r.FormerWriters) > 0 {
		text += "these recipients can now only decrypt, because the daemon has never read their identities: " + strings.Join(r.FormerWriters, " ") + "\n"
	}
	text += "copy the identity to the other brokers, run `tierfs reload` there, and keep a copy on another machine\n"
	if len(r.LostWriters) > 0 {
		text += "then run `tierfs keys remove " + strings.Join(r.LostWriters, " ") + " --from STORE`; until then, `tierfs keys add` and `tierfs keys rotate` refuse to run\n"
	}
	return text
}
