package main

import (
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/human"
)

// configCommand returns the command that shows the effective settings.
func configCommand(p *program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Show the effective settings and the origin of each",
		Long: `Validate the settings and print each value with its origin: a flag, an environment variable, the
settings file or the default. Secrets are masked. Values that look like mistakes get a warning.

The output shows the settings that a new mount would use. The command does not query a running mount.`,
		Example: `  # Show all settings
  tierfs config

  # Validate a file before installing it
  tierfs config --config ./tierfs.toml`,
		Args: between(0, 0),
	}
	flags := addSettingFlags(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		for _, suspect := range c.Warnings() {
			p.warn(human.OneLine(suspect))
		}
		table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
		for _, l := range c.Lines() {
			fmt.Fprintf(table, "%s = %s\t# %s\n", l.Path, l.Value, l.Origin)
		}
		return table.Flush()
	}
	return cmd
}
