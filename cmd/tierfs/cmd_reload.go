package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
)

func reloadCommand(p *program) *cobra.Command {
	var asJSON, restart bool
	cmd := p.onMountPoint("reload [MOUNTPOINT]", "Reload the settings of a running mount",
		func(ctx context.Context, c *admin.Client) error {
			return p.reload(ctx, c, restart, asJSON)
		})
	cmd.Long = `Read the mount's settings file again, together with the flags and the environment that it started
with. The output says for each changed setting whether it applies now, with --restart, or after the
next mount. If any setting is invalid, nothing changes. SIGHUP also reloads, and logs the result.

New credentials, certificates and proxies are tested first. If the store rejects them or is
unreachable, nothing changes. If a new address of Kafka or of the store fails, only the other settings
change, and the exit status is 1. If a new daemon cannot start, the previous settings stay in use.

The encryption identity and the store keys are read again. If the key is missing or wrong, the exit
status is 1, and the mount uploads and evicts nothing until that is fixed.`
	cmd.Example = `  # Apply changes to /etc/tierfs/tierfs.toml while the broker runs
  tierfs reload /var/lib/kafka

  # Also apply those that need a new daemon, such as backup.enabled
  tierfs reload --restart /var/lib/kafka`
	cmd.Flags().BoolVar(&restart, "restart", false, "after the reload, start a new daemon of the same binary, while the broker keeps running")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}

func (p *program) reload(ctx context.Context, c *admin.Client, restart, asJSON bool) error {
	result, err := c.Reload(ctx)
	if err != nil {
		return err
	}
	for _, warning := range result.Warnings {
		p.warn(warning)
	}
	var restartErr error
	if restart {
		restartErr = p.restartDaemon(ctx, c, &result)
	}
	if asJSON {
		err = report.JSON(p.stdout, result)
	} else {
		err = report.Reloaded(p.stdout, result)
	}
	if err := errors.Join(restartErr, err); err != nil {
		return err
	}
	if result.Failed != "" || result.KeyError != "" {
		return errFound
	}
	if restart && len(result.AtMount) > 0 {
		return errors.New("not all settings were applied; check those that change with the next mount")
	}
	return nil
}

// restartDaemon starts a new daemon, and records in result which settings that has applied.
func (p *program) restartDaemon(ctx context.Context, c *admin.Client, result *admin.Reloaded) error {
	if result.KeyError != "" {
		return errors.New("the daemon was not restarted, because it may have the last copy of an encryption key")
	}
	restarted, err := ctl.Restart(ctx, c)
	if err != nil {
		return fmt.Errorf("the settings were reloaded, but the restart failed: %w", err)
	}
	took := restarted.Took.Round(time.Millisecond)
	fmt.Fprintf(p.stderr, "restarted the daemon in %s, with the same binary (%s)\n", took, restarted.After.Version)
	result.Applied = append(result.Applied, result.AtUpgrade...)
	result.AtUpgrade = nil
	return nil
}
