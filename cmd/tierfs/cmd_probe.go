package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
)

// probeCommand returns the command that tests each operation of a store.
func probeCommand(p *program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "probe [STORE]",
		Short: "Test each operation that tierfs needs on a store",
		Long: `Probe writes, reads, lists and deletes a test object, and prints how long each operation took. It
also reports which optional features the store has, and warns about bucket settings that interfere
with tierfs. Without STORE, probe tests the store in the settings.

The exit status is 1 if an operation fails. docs/reference/stores.md lists the required permissions.`,
		Example: `  # Test a bucket
  tierfs probe s3://my-bucket/kafka

  # Test the store and the credentials in a settings file
  tierfs probe --config /etc/tierfs/tierfs.toml`,
		Args: between(0, 1),
	}
	flags := addSettingFlags(cmd)
	hideUnusedFlags(cmd, "store")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := p.storeSettings(flags, args)
		if err != nil {
			return err
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			return storeconn.Probe(ctx, c, func(r storeconn.ProbeResult) error { return report.Probe(p.stdout, r) })
		})
	}
	return cmd
}

// storeSettings returns the settings of a command whose only argument is an optional STORE.
func (p *program) storeSettings(flags *settingFlags, args []string) (c *config.Config, err error) {
	var extra []config.Setting
	if len(args) == 1 {
		if extra, err = config.StoreURL(args[0], storeArgument); err != nil {
			return nil, human.Usage(err)
		}
	}
	if c, err = flags.load(p, extra...); err != nil {
		return nil, err
	}
	if err := c.CheckStore(); err != nil {
		return nil, human.Usage(err)
	}
	if c.Store.Backend == "fs" {
		err = storeconn.CheckFstab(c)
	}
	return c, err
}
