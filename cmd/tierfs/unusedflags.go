package main

import "github.com/spf13/cobra"

// hideUnusedFlags removes flags that addSettingFlags has added from a command's help, because they
// have no effect on that command or duplicate another flag. The command still accepts them.
func hideUnusedFlags(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		cmd.Flags().Lookup(name).Hidden = true
	}
}
