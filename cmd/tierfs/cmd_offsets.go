package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach"
)

const offsetsHelp = `Offsets prints the offsets that consumer groups had committed at a recovery point, and their lag at
that time. Use it to undo a reset of offsets, or the deletion of a group. It needs no mount, and only
reads the store.

The CSV leaves out the partitions that have been deleted since. It fills in the log start where a
group had no offset in a topic that it reads, so that the group skips no record.

With --apply, it gives all consumer groups and share groups their offsets back after a restore. It
uses the newest recovery point that the cluster's logs reach, and never moves an existing offset.

The exit status is 1 if a group or a pattern has no saved offsets, or if some may be missing or
outdated. See docs/recover.md.`

const offsetsExample = `  # The last saved offsets of all groups
  tierfs offsets --from s3://my-bucket/kafka

  # Give all groups their offsets after all brokers were restored
  tierfs offsets --from s3://my-bucket/kafka --apply --bootstrap-server kafka-1:9092

  # Return a stopped group to where it was two hours ago
  tierfs offsets --from s3://my-bucket/kafka --group billing --at 2h --csv > offsets.csv
  kafka-consumer-groups.sh --bootstrap-server kafka-1:9092 --group billing --reset-offsets --from-file offsets.csv --execute`

// offsetsRequest holds the arguments of `tierfs offsets`.
type offsetsRequest struct {
	topicreport.OffsetQuery
	at                       string
	csv, json, apply         bool
	bootstrap, commandConfig string
}

func offsetsCommand(p *program) *cobra.Command {
	var r offsetsRequest
	cmd := &cobra.Command{
		Use: "offsets --from STORE", Short: "Print the saved offsets of consumer groups, or apply them after a restore",
		Long: offsetsHelp, Example: offsetsExample, Args: between(0, 0),
	}
	flags := addSettingFlags(cmd)
	showFromFlag(cmd, "the store")
	f := cmd.Flags()
	f.StringVar(&r.Cluster, "cluster", "", "the `ID` of the cluster, if the store has several")
	f.StringArrayVar(&r.Groups, "group", nil, "select only the group with this `NAME`; can be repeated")
	addTopicFlag(f, &r.Topics, "select only the topics that match `GLOB`")
	f.StringVar(&r.at, "at", "latest", "use the last recovery point before `TIME`: a time with its zone, a date (00:00 UTC), or a duration such as 6h")
	f.BoolVar(&r.csv, "csv", false, "print the file that kafka-consumer-groups.sh --reset-offsets --from-file reads")
	f.BoolVar(&r.json, "json", false, "print JSON")
	f.BoolVar(&r.apply, "apply", false, "commit the offsets in the cluster that has lost them, instead of printing them")
	f.StringVar(&r.bootstrap, "bootstrap-server", "", "with --apply, `HOST:PORT` of brokers of the cluster, separated by commas")
	f.StringVar(&r.commandConfig, "command-config", "", "with --apply, a client.properties `FILE` with the TLS and SASL settings")
	refuseRepeats(f, "cluster", "at", "bootstrap-server", "command-config")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := r.parse(f); err != nil {
			return human.Usage(err)
		}
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		return storeconn.With(cmd.Context(), c, storeconn.ReadOnly, func(s *bucket.Bucket, location string) error {
			in := catalog.Options{Store: s, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)}
			if r.apply {
				return p.applyOffsets(cmd.Context(), in, r)
			}
			return p.listOffsets(cmd.Context(), in, location, r)
		})
	}
	return cmd
}

func (r *offsetsRequest) parse(f *pflag.FlagSet) (err error) {
	switch {
	case r.csv && r.json:
		return errors.New("--csv and --json are two formats; use one of them")
	case r.apply && r.csv:
		return errors.New("--apply prints no offsets; omit --csv")
	case r.apply && r.bootstrap == "":
		return errors.New("--apply needs the cluster; name it with --bootstrap-server HOST:PORT")
	case !r.apply && (f.Changed("bootstrap-server") || f.Changed("command-config")):
		return errors.New("--bootstrap-server and --command-config need --apply")
	case f.Changed("cluster") && r.Cluster == "":
		return errors.New("--cluster is empty; give a value, or omit the flag")
	}
	r.At, err = parseAt(r.at)
	return err
}

func (p *program) applyOffsets(ctx context.Context, in catalog.Options, r offsetsRequest) error {
	client, err := attach.Connect(r.bootstrap, r.commandConfig)
	if err != nil {
		return human.Usage(err)
	}
	defer client.Close()

	applied, err := attach.RestoreGroups(ctx, client, in, attach.SavedGroups(r.OffsetQuery))
	if err != nil {
		return err
	}
	if !r.json {
		return report.RestoredGroups(p.stdout, applied)
	}
	return errors.Join(report.JSON(p.stdout, applied), report.RestoredGroups(p.stderr, applied))
}

func (p *program) listOffsets(ctx context.Context, in catalog.Options, location string, r offsetsRequest) error {
	saved, err := topicreport.SavedOffsets(ctx, in, r.OffsetQuery)
	if errors.Is(err, catalog.ErrNoVolumes) {
		return catalog.NoVolumesError(location, in.Prefix)
	} else if err != nil {
		return fmt.Errorf("%s: %w", location, err)
	}
	heading := fmt.Sprintf("the offsets of cluster %s, as saved %s", report.Printable(saved.Cluster), report.SavedAt(saved.Captured))
	switch {
	case r.json:
		err = report.JSON(p.stdout, saved)
	case r.csv:
		fmt.Fprintln(p.stderr, heading)
		err = p.printReset(saved)
		saved.Problems = append(saved.Problems, saved.ResetProblems...)
	default:
		fmt.Fprintln(p.stdout, heading)
		err = report.OffsetsTable(p.stdout, saved.Offsets)
	}
	for _, text := range saved.Problems {
		p.warn(text)
	}
	if err == nil && len(saved.Problems) > 0 {
		return errFound
	}
	return err
}

// printReset prints the CSV, and how it differs from the saved offsets.
func (p *program) printReset(saved *topicreport.Offsets) error {
	report.ResetChanges(p.stderr, saved)
	offsets := saved.Reset()
	if len(offsets) == 0 {
		return errors.New("there is nothing to reset, because all these topics are deleted; attach them first")
	}
	offsets, problems := report.CSVRows(offsets, report.IsTerminal(p.stdout))
	saved.Problems = append(saved.Problems, problems...)
	return report.OffsetsCSV(p.stdout, offsets)
}
