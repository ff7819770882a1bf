package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
)

// topicsRequest holds the arguments of `tierfs topics`.
type topicsRequest struct {
	cluster string
	topics  config.TopicFilter
	history bool
	json    bool

	price        topicreport.Price
	keepsDeleted func(context.Context) ([]objstore.Kept, error)
}

func topicsCommand(p *program) *cobra.Command {
	var what topicsRequest
	cmd := &cobra.Command{
		Use:   "topics --from STORE",
		Short: "List the topics in a store",
		Long: `Topics lists what "tierfs attach" can use: the topics of running and of lost clusters, and deleted
topics that the backup still keeps. It needs no broker and no mount, and only reads the store.
An Iggy topic is listed as STREAM/TOPIC, once for each volume, and "tierfs cat" can read it.

OFFSETS is the number of offsets in all partitions, and SIZE is that of one replica. OLDEST and
NEWEST are record timestamps in UTC, and AGE is the age of the newest record in the store. --json
adds the offsets and findings of each partition.

STORED is the topic's part of the total in "tierfs status --from", with its tails and history. COST
is its monthly price, from prices.storage_gib_month of this command or else of the mounts.

--history shows how far back each topic can be recovered, and when it suddenly lost records or
changed its settings. It prints the commands that undo a loss, and that move back the consumer groups
that have skipped records. All figures then include the removed records that backup.history keeps.
The store has no records of the segments that Kafka has dropped before ERASED BEFORE. If the
bucket keeps deleted objects, that column adds the time from which this is true.

The exit status is 1 if an object is unreadable, or if offsets or partitions are missing. See
docs/backup.md.`,
		Example: `  # List all topics
  tierfs topics --from s3://my-bucket/kafka

  # Show the offsets of each partition of some topics
  tierfs topics --from s3://my-bucket/kafka --topic 'orders*' --json

  # Find out when a topic lost its records, and how to get them back
  tierfs topics --from s3://my-bucket/kafka --topic orders --history`,
		Args: between(0, 0),
	}
	flags := addSettingFlags(cmd)
	showFromFlag(cmd, "the store")
	cmd.Flags().StringVar(&what.cluster, "cluster", "", "list only the topics of the cluster with this `ID`")
	addTopicFlag(cmd.Flags(), &what.topics, "list only the topics that match this `GLOB`")
	cmd.Flags().BoolVar(&what.history, "history", false, "show how far back each topic can be recovered, and its recent losses and changes")
	cmd.Flags().BoolVar(&what.json, "json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("cluster") && what.cluster == "" {
			return human.Usage(errors.New("--cluster is empty; give a cluster id, or omit the flag to list all clusters"))
		}
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		what.price = topicreport.Price{GiBMonth: float64(c.Prices.StorageGiBMonth), Currency: c.Prices.Currency}
		what.keepsDeleted = func(ctx context.Context) ([]objstore.Kept, error) { return storeconn.KeepsDeleted(ctx, c) }
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			return storeconn.With(ctx, c, storeconn.ReadOnly, func(s *bucket.Bucket, location string) error {
				return p.listTopics(ctx, catalog.Options{Store: s, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)}, location, what)
			})
		})
	}
	return cmd
}

func (p *program) listTopics(ctx context.Context, in catalog.Options, location string, what topicsRequest) error {
	bar := report.NewBar(p.stderr, "reading partitions", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
	progress := func(done, total int64) { report.ShowProgress(bar, done, total) }
	o := topicreport.Options{Options: in, Cluster: what.cluster, Topics: what.topics, Progress: progress}
	o.History = what.history
	o.Advice = p.advice
	o.Price = what.price
	o.KeepsDeleted = what.keepsDeleted
	result, err := topicreport.List(ctx, o)
	err = errors.Join(err, bar.Clear())
	switch {
	case errors.Is(err, catalog.ErrNoVolumes):
		return catalog.NoVolumesError(location, in.Prefix)
	case errors.Is(err, topicreport.ErrGeneric):
		return fmt.Errorf("%s: %w; `tierfs restore --from STORE` lists the volumes", location, err)
	case err != nil:
		return fmt.Errorf("%s: %w", location, err)
	case what.json:
		err = report.JSON(p.stdout, result)
	default:
		err = report.Topics(p.advice.Writer(p.stdout), location, result)
	}
	switch n := result.Problems(); {
	case err != nil:
		return err
	case len(result.Topics) == 0 || len(what.topics.Unmatched(result.Names)) > 0:
		return fmt.Errorf("%s: %s", location, what.whyNoTopics(result))
	case n > 0:
		return fmt.Errorf("%s: %s with unreadable objects or missing records; see docs/reference/restore.md#findings", location, human.Quantity(n, "problem"))
	}
	return nil
}

func (what topicsRequest) whyNoTopics(r *topicreport.Report) string {
	switch unmatched := what.topics.Unmatched(r.Names); {
	case what.cluster != "" && !slices.Contains(r.Clusters, what.cluster):
		return fmt.Sprintf("no cluster has the id %q; the store has %s", what.cluster, cmp.Or(strings.Join(r.Clusters, ", "), "no cluster id"))
	case len(r.Names) > 0 && len(unmatched) > 0:
		return human.WithAdvice(fmt.Sprintf("no topic matches %q", unmatched[0]), config.SuggestPattern(unmatched[0], r.Names)) + "; omit --topic to list all topics"
	}
	return "the volumes have no topics; a new topic appears after backup.interval, or without the backup after housekeeping.manifest_upload_interval"
}
