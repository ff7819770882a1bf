package main

import (
	"context"
	"fmt"
	"os/signal"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/human"
)

const about = `tierfs adds tiered storage to an unmodified Kafka or Iggy broker. It is a file system that is
mounted over the broker's log directory. It uploads sealed segments to an object store, evicts
their local copies, and fetches evicted data when the broker reads it.

If the machine has exactly one tierfs mount, commands use it when MOUNTPOINT is left out.

Flags override environment variables (TIERFS_CACHE_SIZE for cache.size), which override the
settings file. The manual (docs/ in messages) is in /usr/share/doc/tierfs and at
https://github.com/tierfs/tierfs/tree/main/docs`

const rootExample = `  # Test a bucket
  tierfs probe s3://my-bucket/kafka

  # Mount a stopped broker's log directory, then start the broker
  tierfs mount --background --store s3://my-bucket/kafka /var/lib/kafka

  # Show what is local and what is remote
  tierfs status`

// commandGroups assigns the visible commands to the sections of the help.
var commandGroups = []struct{ title, commands string }{
	{"Evaluate", "estimate bench probe doctor"},
	{"Mount", "mount unmount reload upgrade keys"},
	{"Inspect", "status ls topics offsets cat serve check config version"},
	{"Control tiering", "evict rehydrate cache pause resume"},
	{"Recover and move data", "restore attach seed realign take-ownership gc"},
}

// commands returns the command tree. *started becomes true when a command starts to run. Any error
// before that is a usage error.
func (p *program) commands() (root *cobra.Command, started *bool) {
	started = new(bool)
	var showVersion bool
	root = &cobra.Command{
		Use:               "tierfs",
		Short:             "Tiered storage for log brokers, as a file system",
		Long:              about,
		Example:           rootExample,
		SilenceErrors:     true,
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{HiddenDefaultCmd: true},
		PersistentPreRun:  func(*cobra.Command, []string) { *started = true },
		Args:              rejectUnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showVersion {
				return p.printVersion()
			}
			_ = cmd.Help() // an error means that stdout is closed
			return human.Usage(fmt.Errorf("no command given"))
		},
	}
	root.Flags().BoolVar(&showVersion, "version", false, `print the same as "tierfs version"`)
	root.SetFlagErrorFunc(flagError)
	root.SetUsageFunc(printUsage)
	root.SetHelpCommand(helpCommand())
	root.AddCommand(
		estimateCommand(p), benchCommand(p), probeCommand(p), doctorCommand(p),
		mountCommand(p), unmountCommand(p), reloadCommand(p), upgradeCommand(p), keysCommand(p),
		statusCommand(p), lsCommand(p), topicsCommand(p), offsetsCommand(p), catCommand(p), serveCommand(p), checkCommand(p), configCommand(p), versionCommand(p),
		evictCommand(p), rehydrateCommand(p), cacheCommand(p), pauseCommand(p), resumeCommand(p),
		restoreCommand(p), attachCommand(p), seedCommand(p), realignCommand(p), takeOwnershipCommand(p), gcCommand(p),
		daemonCommand(p), supervisorCommand(p), flusherCommand(p), releaseCommand(p), textsCommand(), // hidden
	)
	groupCommands(root)
	describeAlternatives(root)
	if len(p.args) > 0 && strings.HasPrefix(p.args[0], cobra.ShellCompRequestCmd) {
		registerCompletions(p, root)
	}
	return root, started
}

func groupCommands(root *cobra.Command) {
	for _, group := range commandGroups {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title})
		for _, c := range root.Commands() {
			if slices.Contains(strings.Fields(group.commands), c.Name()) {
				c.GroupID = group.title
			}
		}
	}
}

// interruptible runs f with a context that Ctrl-C or SIGTERM cancels.
func interruptible(ctx context.Context, f func(ctx context.Context) error) error {
	ctx, stop := signal.NotifyContext(ctx, unix.SIGINT, unix.SIGTERM)
	defer stop()
	return f(ctx)
}

// between returns a validator that accepts from least to most arguments.
func between(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most {
			return fmt.Errorf("got %s; usage: %s", human.Quantity(int64(len(args)), "argument"), cmd.UseLine())
		}
		return nil
	}
}
