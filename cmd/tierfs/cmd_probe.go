package main

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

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
			return storeconn.Probe(ctx, c, p.printProbe)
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

func (p *program) printProbe(report storeconn.ProbeResult) error {
	table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintf(table, "store\t%s\n", report.Location)
	if report.Server != nil {
		fmt.Fprintf(table, "server\t%s\n", report.Server)
	}
	for _, s := range report.Steps {
		fmt.Fprintf(table, "%s\t%s\n", s.Name, s.Took.Round(10*time.Microsecond))
	}
	if report.Err == nil {
		f := report.Features
		fmt.Fprintf(table, "enforces checksums\t%s\nreturns checksums\t%s\nconditional writes\t%s\nobject metadata\t%s\n",
			yes(f.EnforcesChecksum), yes(f.ReturnsChecksum), yes(f.ConditionalPut), yes(f.Metadata))
	}
	for _, w := range report.Warnings {
		fmt.Fprintf(table, "warning\t%s\n", w)
	}
	for _, what := range report.NotChecked {
		fmt.Fprintf(table, "not checked\t%s\n", what)
	}
	return table.Flush()
}
