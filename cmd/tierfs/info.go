package main

import (
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"
)

// configCommand shows the effective settings.
func (p *program) configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Show the effective settings and where each came from",
		Args:  between(0, 0),
	}
	flags := addSettingFlags(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		for _, doubt := range c.Doubts() {
			fmt.Fprintln(p.stderr, "tierfs: is this meant? "+oneLine(doubt))
		}
		table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
		for _, l := range c.Lines() {
			fmt.Fprintf(table, "%s = %s\t# %s\n", l.Path, l.Value, l.Origin)
		}
		return table.Flush()
	}
	return cmd
}
