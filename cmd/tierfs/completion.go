package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
)

// completionTimeout limits how long a completion waits for a daemon or a store.
const completionTimeout = 3 * time.Second

// registerCompletions tells cobra what to offer for the value of each flag of cmd and its
// subcommands. Only a flag whose placeholder is FILE or DIR gets file names.
func registerCompletions(p *program, cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if once, ok := f.Value.(*onceFlag); ok { // cobra parses the flags twice for a completion
			f.Value = once.Value
		}
		_ = cmd.RegisterFlagCompletionFunc(f.Name, completer{p, f}.complete) // the flag exists, and has no function yet
	})
	for _, c := range cmd.Commands() {
		registerCompletions(p, c)
	}
}

// completer completes the value of one flag. It ignores errors, which a shell cannot show.
type completer struct {
	p    *program
	flag *pflag.Flag
}

func (c completer) complete(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	var values []string
	directive := cobra.ShellCompDirectiveNoFileComp
	switch placeholder, _ := placeholderOf(c.flag); placeholder {
	case "FILE":
		return nil, cobra.ShellCompDirectiveDefault
	case "DIR":
		return nil, cobra.ShellCompDirectiveFilterDirs
	case "STORE":
		values = []string{"fs:", "s3://", "gs://", "az://"}
		directive |= cobra.ShellCompDirectiveNoSpace
	default:
		values = c.values(ctx, cmd, args)
	}
	values = slices.Compact(slices.Sorted(slices.Values(values)))
	return slices.DeleteFunc(values, func(value string) bool {
		return value == "" || !strings.HasPrefix(value, typed)
	}), directive
}

// values returns the valid values of the flag, as far as they can be listed.
func (c completer) values(ctx context.Context, cmd *cobra.Command, args []string) []string {
	if c.flag.NoOptDefVal != "" {
		return []string{"true", "false"}
	}
	if setting, ok := c.flag.Value.(*settingFlag); ok {
		return config.ChoicesOf(setting.key.Path)
	}
	switch c.flag.Name {
	case "topic":
		return c.topics(ctx, cmd, args)
	case "volume", "cluster":
		return c.volumesOrClusters(ctx, cmd)
	}
	return c.flag.Annotations[choicesKey]
}

// topics returns the topics in the store of a command that has one, and otherwise those of the
// mount. For seed, it adds the topics in the mount's store.
func (c completer) topics(ctx context.Context, cmd *cobra.Command, args []string) (topics []string) {
	if flags := givenSettings(cmd); flags != nil {
		return c.storedTopics(ctx, flags)
	}
	if len(args) == 0 {
		point, _ := c.p.onlyMount()
		args = []string{point}
	}
	if args[0] == "" {
		return nil
	}
	client, _, err := admin.Connect(c.p.runDir, args[0])
	if err != nil {
		return nil
	}
	s, _ := client.LastStatus(ctx, true)
	for _, t := range s.Topics {
		topics = append(topics, t.Name)
	}
	if store, err := config.StoreURL(s.Store.Location, storeFlag); err == nil && cmd.Name() == "seed" {
		topics = append(topics, c.storedTopics(ctx, &settingFlags{settings: store})...)
	}
	return topics
}

func (c completer) storedTopics(ctx context.Context, flags *settingFlags) []string {
	settings, err := flags.load(c.p)
	if err != nil {
		return nil
	}
	topics, _ := ctl.TopicNames(ctx, settings)
	return topics
}

func (c completer) volumesOrClusters(ctx context.Context, cmd *cobra.Command) []string {
	flags := givenSettings(cmd)
	if flags == nil { // the name is a confirmation, which the operator must type
		return nil
	}
	settings, err := flags.load(c.p)
	if err != nil {
		return nil
	}
	volumes, clusters, _ := ctl.VolumeNames(ctx, settings)
	if c.flag.Name == "cluster" {
		return clusters
	}
	return volumes
}

// givenSettings returns the parsed flags of [addSettingFlags], or nil if the command has none.
func givenSettings(cmd *cobra.Command) *settingFlags {
	store := cmd.Flags().Lookup("store")
	if store == nil {
		return nil
	}
	return &settingFlags{file: cmd.Flags().Lookup("config").Value.String(), settings: *store.Value.(*urlFlag).into}
}
