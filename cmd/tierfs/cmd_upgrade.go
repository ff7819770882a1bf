package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
)

func upgradeCommand(p *program) *cobra.Command {
	var all, skipKeyCheck bool
	cmd := p.onMountPoint("upgrade [MOUNTPOINT]", "Switch a running mount to this binary, without restarting the broker",
		func(ctx context.Context, c *admin.Client) error {
			result, err := ctl.Upgrade(ctx, c, skipKeyCheck)
			if err != nil {
				return err
			}
			report.Upgraded(p.stdout, result)
			return nil
		})
	cmd.Long = `Replace the daemon of a running mount with the binary that runs this command. The broker keeps its
open files, and its requests wait during the takeover. If the new binary cannot take over, the
running version continues to serve the mount. The upgrade is also refused if it would discard the
last copy of an encryption key. The deb and rpm packages run "tierfs upgrade --all" for you.`
	cmd.Example = `  # Upgrade one mount after installing a new binary
  tierfs upgrade /var/lib/kafka

  # Upgrade every mount that was started from this binary's path
  tierfs upgrade --all`
	cmd.Flags().BoolVar(&all, "all", false, "upgrade every mount whose daemon was started from this binary's path")
	cmd.Flags().BoolVar(&skipKeyCheck, "skip-key-check", false, "upgrade even if that may discard the last copy of an encryption key")
	one := cmd.Args
	oneMount := cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if all && skipKeyCheck {
			return human.Usage(errors.New("--skip-key-check applies to one mount; name it instead of --all"))
		}
		if all {
			return between(0, 0)(cmd, args)
		}
		return one(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if all {
			return interruptible(cmd.Context(), p.upgradeAll)
		}
		return oneMount(cmd, args)
	}
	return cmd
}

// upgradeAll runs `tierfs upgrade --all`. It fails at the end if the upgrade of any mount has
// failed.
func (p *program) upgradeAll(ctx context.Context) error {
	var failed error
	err := ctl.UpgradeAll(ctx, p.runDir, func(point string, result ctl.Upgraded, err error) {
		if err != nil {
			fmt.Fprintf(p.stderr, "tierfs: %s: %s\n", point, human.OneLine(err))
			failed = errFound
			return
		}
		report.Upgraded(p.stdout, result)
	})
	if err != nil {
		return err
	}
	return failed
}
