package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/broker/kafkaconf"
	"github.com/tierfs/tierfs/internal/mount/daemon"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/layout"
)

// plantRequest has the arguments and flags of `tierfs plant`.
type plantRequest struct {
	plan     string // path of a reassignment plan
	names    []string
	topic    string  // a pattern, or "" without --topic
	number   *uint32 // the partition number, or nil for all
	topicIDs []string
	dryRun   bool
	limit    uint32 // most partitions that topic may match; 0 without --limit
}

func (p *program) plantCommand() *cobra.Command {
	var what plantRequest
	var number uint32
	cmd := &cobra.Command{
		Use:   "plant [--topic GLOB] [--partition N] [--reassignment FILE] [MOUNTPOINT [TOPIC-PARTITION...]]",
		Short: "Seed new Kafka replicas from the store before a partition reassignment",
		Long: `Plant creates partitions on this broker from the segments that other brokers have uploaded, without
downloading them. When Kafka then assigns the partitions to this broker, the broker copies only the
records that are not in the store yet.

This broker must be running. The brokers that have the partitions now must also run on tierfs, in
the same store, with shared objects (store.share). MOUNTPOINT can be omitted if there is exactly one
mount and no partition is named.

--topic selects among the partitions that other brokers share in the store, or among those of the
plan. Partitions that the broker already has are left unchanged.

Execute the reassignment right after this command. If the broker restarts before it has opened a
seeded partition, tierfs removes that partition again. See docs/replicas.md.`,
		Example: `  # Seed the partitions that a plan assigns to this broker, then execute the plan
  tierfs plant --reassignment plan.json /var/lib/kafka
  kafka-reassign-partitions.sh --bootstrap-server localhost:9092 --execute --reassignment-json-file plan.json

  # Show what would be seeded for some topics
  tierfs plant --dry-run --topic 'orders-*' /var/lib/kafka

  # Seed two partitions
  tierfs plant /var/lib/kafka orders-0 orders-1`,
		Args:              between(0, 1+daemon.MaxSeeded),
		ValidArgsFunction: completeMounts,
		RunE: func(cmd *cobra.Command, args []string) error {
			what.names = args[min(len(args), 1):]
			if cmd.Flags().Changed("partition") {
				what.number = &number
			}
			if cmd.Flags().Changed("limit") && (what.limit == 0 || what.topic == "" || what.plan != "") {
				return exitcode.Usage(errors.New("--limit must be above 0, and applies only to --topic without --reassignment"))
			}
			if err := what.validate(); err != nil {
				return exitcode.Usage(err)
			}
			point, err := p.mountArgument(args)
			if err != nil {
				return err
			}
			return interruptible(cmd.Context(), func(ctx context.Context) error { return p.plant(ctx, point, what) })
		},
	}
	cmd.Flags().StringVar(&what.plan, "reassignment", "", "seed all partitions that the kafka-reassign-partitions.sh plan in `FILE` assigns to this broker")
	cmd.Flags().Var(topicFlag{&what.topic}, "topic", "seed the partitions of the topics that match `GLOB`, such as 'orders-*'")
	cmd.Flags().Uint32Var(&number, "partition", 0, "with --topic or --reassignment: seed only partition `N` of each topic")
	cmd.Flags().Uint32Var(&what.limit, "limit", 0, fmt.Sprintf("with --topic and no --reassignment: seed nothing if more than `N` partitions match (default %d)", daemon.MaxSeeded))
	cmd.Flags().BoolVar(&what.dryRun, "dry-run", false, "show what would be seeded, and change nothing")
	cmd.Flags().StringArrayVar(&what.topicIDs, "topic-id", nil, "`TOPIC=ID` for a topic that was deleted and recreated; or @FILE with the output of kafka-topics.sh --describe")
	return cmd
}

// validate returns an error unless the partitions are chosen in exactly one way.
func (what plantRequest) validate() error {
	switch named := len(what.names) > 0; {
	case named && what.plan != "":
		return errors.New("give either --reassignment or partition names, not both")
	case named && (what.topic != "" || what.number != nil):
		return errors.New("give either --topic and --partition, or partition names, not both")
	case !named && what.plan == "" && what.topic == "":
		return errors.New("select the partitions with --reassignment FILE, with --topic GLOB and optionally --partition N, or by names such as orders-0")
	}
	return nil
}

// filter returns --topic and --partition as they were given, for messages.
func (what plantRequest) filter() string {
	var flags []string
	if what.topic != "" {
		flags = append(flags, fmt.Sprintf("--topic %q", what.topic))
	}
	if what.number != nil {
		flags = append(flags, fmt.Sprintf("--partition %d", *what.number))
	}
	return strings.Join(flags, " ")
}

func (p *program) plant(ctx context.Context, point string, what plantRequest) error {
	client, below, err := admin.Connect(p.runDir, point)
	if err != nil {
		return err
	}
	if below != "" {
		return exitcode.Usage(fmt.Errorf("%s is inside a mount; name the mount point itself", point))
	}
	request := admin.PlantRequest{DryRun: what.dryRun}
	request.TopicIDs, _, err = kafkaconf.ReadTopics(what.topicIDs)
	if err != nil {
		return exitcode.Usage(err)
	}
	if what.topic != "" && what.plan == "" { // only the daemon can query the store
		request.Topic = what.topic
		request.Number = what.number
		request.Limit = what.limit
		err = kafkaconf.CheckLogDir(point, map[string]string{what.topic: ""})
	} else {
		request.Partitions, err = what.partitions(point)
	}
	if err != nil {
		return err
	}
	if request.Topic == "" && len(request.Partitions) == 0 {
		fmt.Fprintln(p.stdout, "nothing to seed: the broker already has all partitions that this plan assigns to it")
		return nil
	}
	bar := p.progress("seeding", progressbar.OptionShowBytes(false))
	result, err := client.Plant(ctx, request, func(s admin.Progress) { showProgress(bar, s.Done, s.Total) })
	if err = errors.Join(err, bar.Exit()); err != nil {
		return err
	}
	if len(result.Partitions)+len(result.Present) == 0 {
		return fmt.Errorf("%s: no partition that a running broker shares in the store matches "+
			"%s; `tierfs status --topics` on the other brokers lists their topics", point, what.filter())
	}
	return p.printSeeded(result, what)
}

// partitions returns the names of the partitions to seed. It omits the partitions of a plan that
// the broker already has.
func (what plantRequest) partitions(point string) ([]string, error) {
	wanted := map[string]string{}
	for _, name := range what.names {
		wanted[filepath.Base(name)] = ""
	}
	if what.plan != "" {
		plan, err := kafkaconf.ReadReassignment(what.plan)
		if err != nil {
			return nil, err
		}
		node, err := kafkaconf.NodeID(point)
		if err != nil {
			return nil, err
		}
		if wanted = plan.ForNode(node); len(wanted) == 0 {
			return nil, fmt.Errorf("%s: the plan assigns no partition to broker %s, which owns the log directory %s", what.plan, node, point)
		}
		maps.DeleteFunc(wanted, func(name, _ string) bool {
			dash := strings.LastIndexByte(name, '-')
			return !settings.PartitionMatches(layout.Partition{Topic: name[:dash], Number: name[dash+1:]}, what.topic, what.number)
		})
		if len(wanted) == 0 {
			return nil, fmt.Errorf("%s: no partition that the plan assigns to broker %s matches %s", what.plan, node, what.filter())
		}
		for name := range wanted { // skip the replicas that the broker keeps
			if _, err := os.Lstat(filepath.Join(point, name)); err == nil {
				delete(wanted, name)
			}
		}
	}
	if err := kafkaconf.CheckLogDir(point, wanted); err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(wanted)), nil
}

// printSeeded prints the outcome for each partition. It returns an error if any partition was
// refused.
func (p *program) printSeeded(result admin.PlantResult, what plantRequest) error {
	table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "PARTITION\tSEGMENTS\tSIZE\tTHE BROKER COPIES FROM OFFSET\tSOURCE VOLUMES")
	refused := 0
	for _, one := range result.Partitions {
		if one.Refused != "" {
			refused++
			continue
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%d\t%s\n", one.Partition, one.Segments, human.Size(one.Bytes), one.Next, one.Volume)
	}
	if refused < len(result.Partitions) {
		if err := table.Flush(); err != nil {
			return err
		}
	}
	for _, one := range result.Partitions {
		for note := range strings.Lines(one.Notes) {
			fmt.Fprintf(p.stdout, "note: %s: %s", one.Partition, note)
		}
		if one.Refused != "" {
			fmt.Fprintf(p.stdout, "not seeded: %s: %s\n", one.Partition, one.Refused)
		}
	}
	if len(result.Present) > 0 {
		fmt.Fprintln(p.stdout, "already on the broker: "+strings.Join(result.Present, ", "))
	}
	switch seeded := int64(len(result.Partitions) - refused); {
	case seeded == 0:
	case what.dryRun:
		fmt.Fprintf(p.stdout, "dry run: would seed %s\n", human.Quantity(seeded, "partition"))
	default:
		fmt.Fprintf(p.stdout, "seeded %s\n", human.Quantity(seeded, "partition"))
		fmt.Fprintln(p.stdout, "next: run `kafka-reassign-partitions.sh --execute` with the plan; "+
			"if the broker restarts before that, the seeded partitions are removed")
	}
	if refused > 0 {
		return fmt.Errorf("%d of %s cannot be seeded", refused, human.Quantity(int64(len(result.Partitions)), "partition"))
	}
	return nil
}
