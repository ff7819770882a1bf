package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const attachHelp = `Attach creates topics in a running Kafka cluster from the data in a store, with their offsets,
timestamps, settings, consumer group offsets and ACLs. Use it to recover a lost cluster or a deleted
topic, to clone topics for staging, or to move them to another cluster. The brokers of the target
cluster must run on tierfs. Shared objects in the same bucket are referenced, not copied.

The command works from any machine that may write to the store of the target's mounts: it posts a plan
there, and each mount prepares its part (see kafka.accept_plans). If all mounts are on this machine,
you can name them instead. To run the steps yourself, write a plan with --generate, prepare it on each
broker with --plan FILE MOUNTPOINT, and create the topics with --plan FILE --execute. Keep the topics'
clients stopped until attach has finished.

Attach never deletes a topic, and refuses a name that exists. It can be interrupted and repeated. The
exit status is 1 if a topic, a setting, a group's offsets or an ACL cannot be restored, or if a
transaction may be partial without --split-transactions. The loss of the last backup intervals does not
affect it. Neither do the quotas and ACLs that attach skips on purpose; it prints the commands that
create them. See docs/recover.md.`

const attachExample = `  # Show what would be attached
  tierfs attach --from s3://my-bucket/kafka --bootstrap-server localhost:9092 --dry-run

  # Recover a deleted topic
  tierfs attach --from s3://my-bucket/kafka --bootstrap-server kafka-1:9092 --topic orders

  # Recover all topics, and keep the expired records of one
  tierfs attach --from s3://my-bucket/kafka --bootstrap-server kafka-1:9092 --accept-retention --topic-config orders:retention.ms=-1

  # Undo a wrong retention.ms: bring the topic back as it was two hours ago, under another name
  tierfs attach --from s3://my-bucket/kafka --bootstrap-server kafka-1:9092 --topic orders --at 2h --rename orders=orders-old

  # Attach all topics in three steps; run the second one on each broker
  tierfs attach --from s3://my-bucket/kafka --bootstrap-server kafka-1:9092 --generate --plan plan.json
  tierfs attach --plan plan.json /var/lib/kafka
  tierfs attach --plan plan.json --execute`

// attachRequest has the arguments and flags of `tierfs attach`.
type attachRequest struct {
	ctl.Attach
	p        *program
	settings *settingFlags

	planFile, discardPlan                      string
	generate, execute, discard, dryRun, asJSON bool
	topicIDs, renames, topicConfigs            []string
}

// planningFlags are the flags that shape a plan, and so have no effect on an existing one.
var planningFlags = strings.Fields("from store cluster topic topic-id rename until at include-removed replication-factor topic-config " +
	"accept-loss accept-retention split-transactions skip-groups skip-acls accept-loss-for accept-retention-for progress-topic")

func attachCommand(p *program) *cobra.Command {
	r := attachRequest{p: p}
	cmd := &cobra.Command{
		Use:               "attach {--from STORE --bootstrap-server HOST:PORT | --plan FILE} [MOUNTPOINT...]",
		Short:             "Recover or copy topics from a store into a running Kafka cluster",
		Long:              attachHelp,
		Example:           attachExample,
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeMounts,
	}
	r.settings = addSettingFlags(cmd)
	showFromFlag(cmd, "the store that has the topics")
	r.addFlags(cmd.Flags())
	r.addScopedFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r.Mountpoints = args
		r.RunDir = p.runDir
		r.SettingsOf = r.settingsOf
		if err := r.parse(cmd.Flags()); err != nil {
			return human.Usage(err)
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			err := r.attach(ctx)
			if errors.Is(err, context.Canceled) && ctx.Err() != nil {
				return errors.New("interrupted; run the command again to continue")
			}
			return err
		})
	}
	return cmd
}

func (r *attachRequest) addFlags(f *pflag.FlagSet) {
	f.StringVar(&r.BootstrapServers, "bootstrap-server", "", "`HOST:PORT` of brokers of the target cluster, separated by commas; with --execute, the default is the plan's")
	f.StringVar(&r.CommandConfig, "command-config", "", "a client.properties `FILE` with the TLS and SASL settings for the target cluster")
	f.StringVar(&r.Cluster, "cluster", "", "the `ID` of the source cluster, if the store has the topics of several")
	addTopicFlag(f, &r.Topics, "attach only the topics that match `GLOB`; a deleted topic needs its exact name")
	f.StringArrayVar(&r.topicIDs, "topic-id", nil, "choose among topics of the same name with `TOPIC=ID`, or with @FILE for the saved output of kafka-topics.sh --describe; can be repeated")
	f.StringArrayVar(&r.renames, "rename", nil, "`OLD=NEW` gives a topic another name in the target cluster; can be repeated")
	f.StringVar(&r.UntilText, "until", "", "end each log before its first batch with a timestamp after `TIME`: a time with its zone, a date (00:00 UTC), or a duration such as 6h")
	f.StringVar(&r.AtText, "at", "", "attach the topics as they were at the last complete recovery point before `TIME`; the value latest selects the newest point")
	f.BoolVar(&r.IncludeRemoved, "include-removed", false, "begin each log at the oldest record that backup.history keeps, instead of the log start offset")
	f.StringArrayVar(&r.ProgressTopics, "progress-topic", nil, "attach the topics that match `GLOB` only up to the recovery point, like the offsets topic of Kafka Connect; can be repeated")
	f.IntVar(&r.ReplicationFactor, "replication-factor", 0, "create `N` replicas of each partition instead of as many as the source had")
	f.StringArrayVar(&r.topicConfigs, "topic-config", nil, "`KEY=VALUE` overrides a setting of all attached topics, such as retention.ms=-1, and GLOB:KEY=VALUE overrides it for the matching topics; can be repeated")
	f.BoolVar(&r.AcceptLoss, "accept-loss", false, "attach what the store has, even if records, settings, group offsets or ACLs are lost; each log ends before its first gap or conflict")
	f.BoolVar(&r.AcceptRetention, "accept-retention", false, "also attach topics whose retention would delete attached records immediately")
	f.BoolVar(&r.SplitTransactions, "split-transactions", false, "also attach the records after the recovery point of partitions with transactions, although those transactions may be partial")
	f.BoolVar(&r.SkipGroups, "skip-groups", false, "do not commit the saved consumer group offsets")
	f.BoolVar(&r.SkipACLs, "skip-acls", false, "do not create the saved ACLs")
	f.BoolVar(&r.dryRun, "dry-run", false, "show what would be attached and all reasons for a refusal, and change nothing")
	f.BoolVar(&r.generate, "generate", false, "write a plan to standard output, or to the file that --plan names, and change nothing")
	f.StringVar(&r.planFile, "plan", "", "the `FILE` with a plan; without --generate, --execute and --discard, prepare its directories in each MOUNTPOINT")
	f.BoolVar(&r.execute, "execute", false, "create the topics of a plan that is prepared on all its brokers")
	f.BoolVar(&r.discard, "discard", false, "remove the plan's prepared directories from each MOUNTPOINT, except those that a broker has opened")
	f.StringVar(&r.discardPlan, "discard-plan", "", "like --discard on all brokers, for the plan with this `ID`; it needs --from and --bootstrap-server instead of the file")
	f.StringArrayVar(&r.TargetStores, "target-store", nil, "without MOUNTPOINT: the `STORE` that the target's brokers use, if it differs from --from; can be repeated")
	f.BoolVar(&r.asJSON, "json", false, "print the result as JSON; the plan's summary goes to standard error")
}

// parse checks that the flags belong to one form of the command, and completes the options.
func (r *attachRequest) parse(f *pflag.FlagSet) (err error) {
	if err := r.checkUsage(f); err != nil {
		return err
	}
	r.TopicIDs, _, err = kafka.ReadTopics(r.topicIDs)
	if err != nil {
		return err
	}
	r.NamedIDs = kafka.NamedTopics(r.topicIDs)
	r.Rename, err = pairs("--rename", "OLD=NEW", r.renames)
	if err != nil {
		return err
	}
	for old, name := range r.Rename {
		if !attachplan.ValidTopic(name) {
			return fmt.Errorf("--rename %s=%s: a topic name has up to 249 letters, digits, '.', '_' and '-'", old, name)
		}
	}
	if err := r.parseTopicConfigs(); err != nil {
		return err
	}
	if f.Changed("until") {
		r.Until, err = config.ParseTime(r.UntilText, time.Now(), time.UTC)
		if err != nil {
			return fmt.Errorf("--until: %w", err)
		}
	}
	if f.Changed("at") && f.Changed("until") {
		return errors.New("--at and --until both end the logs; use one of them")
	}
	if f.Changed("at") {
		r.At, err = parseAt(r.AtText)
		if err != nil {
			return err
		}
	}
	if f.Changed("replication-factor") && r.ReplicationFactor < 1 {
		return errors.New("--replication-factor must be at least 1")
	}
	return nil
}

// checkUsage rejects the flags and arguments that would have no effect.
func (r *attachRequest) checkUsage(f *pflag.FlagSet) error {
	var syntax string
	var unused []string
	except := func(used ...string) (others []string) {
		f.Visit(func(one *pflag.Flag) {
			if !slices.Contains(used, one.Name) {
				others = append(others, one.Name)
			}
		})
		return others
	}
	switch hasMounts := len(r.Mountpoints) > 0; {
	case f.Changed("discard-plan") && !attachplan.ValidID(r.discardPlan):
		return fmt.Errorf("--discard-plan %q: a plan's id has 16 hexadecimal digits", r.discardPlan)
	case r.discardPlan != "":
		syntax = "--discard-plan"
		unused = slices.DeleteFunc(slices.Clone(planningFlags), func(name string) bool {
			return name == "from" || name == "store"
		})
		unused = slices.Concat([]string{"plan", "generate", "execute", "discard", "dry-run"},
			unused, strings.Fields(human.When(hasMounts, "target-store")))
	case r.planFile == "" && (r.execute || r.discard):
		return errors.New("--execute and --discard need --plan FILE")
	case hasMounts && (r.generate || r.execute):
		return errors.New("--generate and --execute take no MOUNTPOINT; `tierfs attach --plan FILE MOUNTPOINT` is the step between them")
	case r.generate:
		syntax = "--generate"
		unused = []string{"execute", "discard", "dry-run"}
	case r.execute:
		syntax = "--execute"
		unused = slices.Concat(planningFlags, []string{"discard", "dry-run"})
	case r.planFile != "" && r.dryRun:
		syntax, unused = "--plan --dry-run", except("plan", "dry-run", "json")
	case r.planFile != "":
		syntax, unused = "--plan without --execute", except("plan", "discard", "json")
	case hasMounts:
		syntax = "a MOUNTPOINT, whose store is known"
		unused = []string{"target-store"}
	}
	if i := slices.IndexFunc(unused, f.Changed); i >= 0 {
		if r.planFile != "" && slices.Contains(planningFlags, unused[i]) {
			return fmt.Errorf("--%s cannot be used with an existing plan; pass it to --generate to make a new one", unused[i])
		}
		return fmt.Errorf("--%s cannot be used with %s", unused[i], syntax)
	}
	if (r.planFile == "" || r.generate) && r.BootstrapServers == "" {
		return errors.New("name the target cluster with --bootstrap-server HOST:PORT, or an existing plan with --plan FILE")
	}
	return nil
}

// pairs parses the values of a flag that have the form KEY=VALUE.
func pairs(flag, syntax string, values []string) (map[string]string, error) {
	all := map[string]string{}
	for _, one := range values {
		key, value, ok := strings.Cut(one, "=")
		if !ok || key == "" {
			return nil, fmt.Errorf("%s %q: use %s", flag, one, syntax)
		}
		if _, repeated := all[key]; repeated {
			return nil, fmt.Errorf("%s names %s twice", flag, key)
		}
		all[key] = value
	}
	return all, nil
}

func (r *attachRequest) addScopedFlags(f *pflag.FlagSet) {
	f.StringArrayVar(&r.Scoped.AcceptLoss, "accept-loss-for", nil, "like --accept-loss, but only for the source's topics that match `GLOB`; can be repeated")
	f.StringArrayVar(&r.Scoped.AcceptRetention, "accept-retention-for", nil, "like --accept-retention, but only for the source's topics that match `GLOB`; can be repeated")
}

// parseTopicConfigs separates the values of --topic-config for all topics from those with a pattern.
// Neither a topic's name nor the key of a setting can contain a colon.
func (r *attachRequest) parseTopicConfigs() (err error) {
	const syntax = "KEY=VALUE or GLOB:KEY=VALUE"
	r.TopicConfigs, err = pairs("--topic-config", syntax, r.topicConfigs)
	if err != nil {
		return err
	}
	for _, one := range r.topicConfigs {
		name, value, _ := strings.Cut(one, "=")
		pattern, key, scoped := strings.Cut(name, ":")
		if !scoped {
			continue
		}
		if pattern == "" || key == "" || strings.Contains(key, ":") {
			return fmt.Errorf("--topic-config %q: use %s", one, syntax)
		}
		delete(r.TopicConfigs, name)
		r.Scoped.Configs = append(r.Scoped.Configs, attach.ScopedConfig{Pattern: pattern, Key: key, Value: value})
	}
	return nil
}
