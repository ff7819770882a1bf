package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/daemon"
	"github.com/tierfs/tierfs/internal/human"
)

func seedCommand(p *program) *cobra.Command {
	var what ctl.SeedSelection
	var number uint32
	cmd := &cobra.Command{
		Use:   "seed [--topic GLOB] [--partition N] [--reassignment FILE] [MOUNTPOINT [TOPIC-PARTITION...]]",
		Short: "Seed new Kafka replicas from the store before a partition reassignment",
		Long: `Seed creates partitions on this broker from the segments that other brokers have uploaded, without
downloading them. When Kafka then assigns the partitions to this broker, the broker copies only the
records that are not in the store yet.

This broker must be running. The brokers that have the partitions now must also run on tierfs, in
the same store, with shared objects (store.share). MOUNTPOINT can be omitted if there is exactly one
mount and no partition is named.

--topic selects among the partitions that other brokers share in the store, or among those of the
reassignment. Partitions that the broker already has are left unchanged.

Execute the reassignment right after this command. If the broker restarts before it has opened a
seeded partition, tierfs removes that partition again. See docs/operate.md#move-partitions.`,
		Example: `  # Seed the partitions that a plan assigns to this broker, then execute the plan
  tierfs seed --reassignment plan.json /var/lib/kafka
  kafka-reassign-partitions.sh --bootstrap-server localhost:9092 --execute --reassignment-json-file plan.json

  # Show what would be seeded for some topics
  tierfs seed --dry-run --topic 'orders-*' /var/lib/kafka

  # Seed two partitions
  tierfs seed /var/lib/kafka orders-0 orders-1`,
		Args:              between(0, 1+daemon.MaxSeeded),
		ValidArgsFunction: completeMounts,
		RunE: func(cmd *cobra.Command, args []string) error {
			what.Names = args[min(len(args), 1):]
			if cmd.Flags().Changed("partition") {
				what.Number = &number
			}
			if cmd.Flags().Changed("limit") && (what.Limit == 0 || len(what.Topics) == 0 || what.Plan != "") {
				return human.Usage(errors.New("--limit must be above 0, and applies only to --topic without --reassignment"))
			}
			if err := checkSelection(what); err != nil {
				return human.Usage(err)
			}
			point, err := p.mountArgument(args)
			if err != nil {
				return err
			}
			return interruptible(cmd.Context(), func(ctx context.Context) error { return p.seed(ctx, point, what) })
		},
	}
	cmd.Flags().StringVar(&what.Plan, "reassignment", "", "seed all partitions that the kafka-reassign-partitions.sh plan in `FILE` assigns to this broker")
	addTopicFlag(cmd.Flags(), &what.Topics, "seed the partitions of the topics that match `GLOB`, such as 'orders-*'")
	cmd.Flags().Uint32Var(&number, "partition", 0, "with --topic or --reassignment: seed only partition `N` of each topic")
	cmd.Flags().Uint32Var(&what.Limit, "limit", 0, fmt.Sprintf("with --topic and no --reassignment: seed nothing if more than `N` partitions match (default %d)", daemon.MaxSeeded))
	cmd.Flags().BoolVar(&what.DryRun, "dry-run", false, "show what would be seeded, and change nothing")
	cmd.Flags().StringArrayVar(&what.TopicIDs, "topic-id", nil, "give `TOPIC=ID` for a topic that was deleted and recreated, or @FILE for the saved output of kafka-topics.sh --describe; can be repeated")
	return cmd
}

// checkSelection returns an error unless the partitions are chosen in exactly one way.
func checkSelection(what ctl.SeedSelection) error {
	switch named := len(what.Names) > 0; {
	case named && what.Plan != "":
		return errors.New("give either --reassignment or partition names, not both")
	case named && (len(what.Topics) > 0 || what.Number != nil):
		return errors.New("give either --topic and --partition, or partition names, not both")
	case !named && what.Plan == "" && len(what.Topics) == 0:
		return errors.New("select the partitions with --reassignment FILE, with --topic GLOB and optionally --partition N, or by names such as orders-0")
	}
	return nil
}

func (p *program) seed(ctx context.Context, point string, what ctl.SeedSelection) error {
	bar := report.NewBar(p.stderr, "seeding", progressbar.OptionShowBytes(false))
	result, err := what.Seed(ctx, p.runDir, point, func(s admin.Progress) { report.ShowProgress(bar, s.Done, s.Total) })
	err = errors.Join(err, bar.Exit())
	if len(result.Partitions)+len(result.Present) > 0 {
		if client, err := ctl.Connect(p.runDir, point); err == nil {
			p.adviseFor(ctx, client)
		}
		p.advice.Plan = what.Plan
		return errors.Join(report.Seeded(p.advice.Writer(p.stdout), result, what.DryRun), err)
	}
	if err == nil {
		fmt.Fprintln(p.stdout, "nothing to seed: the broker already has all partitions that this plan assigns to it")
	}
	return err
}
