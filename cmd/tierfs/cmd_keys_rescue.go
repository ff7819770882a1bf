package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/human"
)

func keysRescueCommand(p *program) *cobra.Command {
	var asJSON bool
	cmd := p.onMountPoint("rescue [MOUNTPOINT]", "Save the store keys of a running mount whose identity is lost",
		func(ctx context.Context, c *admin.Client) error {
			result, err := c.RescueKeys(ctx)
			switch {
			case err != nil:
				return err
			case asJSON:
				return printJSON(p.stdout, result)
			}
			_, err = fmt.Fprint(p.stdout, rescueAdvice(result))
			return err
		})
	cmd.Long = `A running daemon keeps its identity in memory. With that, this command rewrites the store keys so
that the identity which the mount's settings yield now can open them and encrypt. No data is
rewritten, and the earlier recipients stay. "tierfs keys add" and "tierfs keys rotate" refuse to run
until you have removed the lost one. A writer whose identity the daemon has never read can only
decrypt afterwards, and the command names it.

It works only as long as the daemon that has read the lost identity is running.`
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
		text += "then run `tierfs keys remove " + strings.Join(r.LostWriters, " ") + "`; until then, `tierfs keys add` and `tierfs keys rotate` refuse to run\n"
	}
	return text
}
