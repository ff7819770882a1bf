package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/human"
)

// flagTextWidth is the column count at which the description of a flag wraps.
const flagTextWidth = 70

// settingFlagsNote follows the flags of a command that reads settings.
const settingFlagsNote = `Settings also have flags, such as --store-s3-endpoint for store.s3.endpoint. Secrets have none.
"tierfs config" lists all settings.`

// hasSettingFlags reports whether settingFlagsNote applies to a command.
func hasSettingFlags(cmd *cobra.Command) bool { return cmd.Flags().Lookup("store-s3-endpoint") != nil }

// printUsage prints the part of a command's help that follows its description.
func printUsage(cmd *cobra.Command) error {
	w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 8, 3, ' ', 0)
	fmt.Fprintf(w, "Usage:\n  %s\n", synopsis(cmd))
	if cmd.HasExample() {
		fmt.Fprintf(w, "\nExamples:\n%s\n", cmd.Example)
	}
	for _, group := range cmd.Groups() {
		printCommands(w, cmd, group)
	}
	printCommands(w, cmd, &cobra.Group{Title: "Commands"})
	fmt.Fprintln(w, "\nFlags:")
	for _, f := range visibleFlags(cmd) {
		term, text := describeFlag(f)
		for _, line := range report.WrapText(text, flagTextWidth) {
			fmt.Fprintf(w, "  %s\t%s\n", term, line)
			term = ""
		}
	}
	if hasSettingFlags(cmd) {
		fmt.Fprintln(w, "\n"+settingFlagsNote)
	}
	if cmd.HasSubCommands() {
		fmt.Fprintf(w, "\nRun \"%s COMMAND\" for a command's description and examples.\n", helpLine(cmd))
	}
	return w.Flush()
}

func synopsis(cmd *cobra.Command) string {
	if cmd.HasSubCommands() {
		return cmd.CommandPath() + " COMMAND [flags]"
	}
	return cmd.UseLine()
}

// printCommands lists the subcommands in a group, if there are any.
func printCommands(w io.Writer, parent *cobra.Command, group *cobra.Group) {
	title := "\n" + group.Title + ":\n"
	for _, c := range subcommands(parent) {
		if c.GroupID == group.ID {
			fmt.Fprintf(w, "%s  %-*s  %s\n", title, c.NamePadding(), c.Name(), c.Short)
			title = ""
		}
	}
}

// subcommands returns the subcommands that help lists.
func subcommands(cmd *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool {
		return !c.IsAvailableCommand()
	})
}

func visibleFlags(cmd *cobra.Command) (flags []*pflag.Flag) {
	cmd.InitDefaultHelpFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			flags = append(flags, f)
		}
	})
	return flags
}

// helpLine returns the command line that shows a command's help.
func helpLine(cmd *cobra.Command) string {
	return strings.Replace(cmd.CommandPath(), "tierfs", "tierfs help", 1)
}

// helpCommand replaces cobra's, which shows the top-level help for a mistyped command.
func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND]",
		Short: "Show a command's description and examples",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
			if parent, _, err := cmd.Root().Find(args); err == nil {
				names = commandNamesOf(parent)
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			found, rest, err := cmd.Root().Find(args)
			if err == nil && found.HasSubCommands() {
				err = rejectUnknownCommand(found, rest)
			}
			if err != nil {
				return human.Usage(err)
			}
			return found.Help()
		},
	}
}

func commandNamesOf(parent *cobra.Command) (names []string) {
	for _, c := range subcommands(parent) {
		names = append(names, c.Name())
	}
	return names
}

// commandSynonyms maps the names that other tools use to the commands of tierfs.
var commandSynonyms = map[string]string{
	"umount": "unmount", "list": "ls", "own": "take-ownership", "benchmark": "bench", "recover": "attach", "undelete": "attach",
}

// rejectUnknownCommand is the Args function of a command with subcommands. Cobra calls it with
// arguments only if the first one names no subcommand.
func rejectUnknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	typed := strings.ToLower(args[0])
	names := commandNamesOf(cmd)
	if near := human.SuggestName(cmp.Or(commandSynonyms[typed], typed), names); near != "" {
		return fmt.Errorf("unknown command %q; did you mean `%s %s`?", args[0], cmd.CommandPath(), near)
	}
	return fmt.Errorf("unknown command %q; `%s` lists the commands", args[0], helpLine(cmd))
}
