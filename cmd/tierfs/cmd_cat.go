package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

const catHelp = `Cat prints the records of topics as JSON lines, with the fields topic, partition, offset,
timestamp (in milliseconds), key, value and headers. By default, bytes that are not UTF-8 appear as
key_base64 or value_base64. Cat needs no broker and no mount, and only reads the store. An Iggy topic
is named STREAM/TOPIC, with the numeric ids.

With --value-format or --key-format, all records use that format. The format schema decodes Avro,
Protobuf and JSON Schema, with the schemas from the store's copy of the topic _schemas. A key or a
value that cannot be decoded is printed in base64 with the reason, and the exit status is 1.

The topics are printed one after the other. Each partition is in order, but the partitions are
interleaved. Standard error says at which offset each partition ends in the store.

A partition stops before a gap or a damaged batch. The error names the offsets, the other partitions
continue, and the exit status is 1. That is also the result unless the store is known to have all
records before --until. For a recent time, cat first waits for the backup. See docs/read-bucket.md.`

const catExample = `  # The last six hours of a topic
  tierfs cat --from s3://my-bucket/kafka --since 6h orders

  # Ten records of one partition
  tierfs cat --from s3://my-bucket/kafka --partition 3 --offset 1500 --count 10 orders

  # Only the values of one day
  tierfs cat --from s3://my-bucket/kafka --since 2026-03-01 --until 2026-03-02 --format raw orders

  # Two topics of Avro, Protobuf or JSON Schema, without a running registry
  tierfs cat --from s3://my-bucket/kafka --value-format schema orders payments`

// catRequest holds the arguments of `tierfs cat`.
type catRequest struct {
	ctl.Cat
	partition                                 int32
	offset, endOffset                         int64
	since, until, format, isolation, maxBatch string
	topicIDs                                  []string
	formats                                   catFormats
}

func catCommand(p *program) *cobra.Command {
	var r catRequest
	cmd := &cobra.Command{
		Use: "cat --from STORE TOPIC...", Short: "Print the records of topics from a store",
		Long: catHelp, Example: catExample, Args: between(1, math.MaxInt), ValidArgsFunction: cobra.NoFileCompletions,
	}
	flags := addSettingFlags(cmd)
	showFromFlag(cmd, "the store")
	r.addFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r.Topics = args
		if err := r.parse(cmd.Flags(), p.environ); err != nil {
			return human.Usage(err)
		}
		if r.Registry != nil {
			defer r.Registry.Close()
		}
		if time.Until(r.Since) > time.Minute { // no error, because a record's timestamp can be in the future
			p.warn("--since " + human.Time(r.Since) + " is in the future; check the time zone")
		}
		for _, name := range kafka.NamedTopics(r.topicIDs) {
			if !r.reads(name) {
				p.warn(fmt.Sprintf("--topic-id has no effect for %s, which is not among the topics", name))
			}
		}
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		// There is nothing to clean up, so Ctrl-C ends the process, even while a write is blocked.
		return p.cat(cmd.Context(), &r, c)
	}
	return cmd
}

func (r *catRequest) addFlags(f *pflag.FlagSet) {
	f.Int32Var(&r.partition, "partition", 0, "read only the partition `N`")
	f.Int64Var(&r.offset, "offset", 0, "begin each partition at the offset `N` instead of its log start offset")
	f.Int64Var(&r.endOffset, "end-offset", 0, "end each partition before the offset `N`")
	f.StringVar(&r.since, "since", "", "begin each partition with its first record at or after `TIME`: a time with its zone, a date (00:00 UTC), or a duration such as 6h")
	f.BoolVar(&r.IncludeRemoved, "include-removed", false, "begin each partition at the oldest record that backup.history keeps, instead of the log start offset; Kafka only")
	f.StringVar(&r.until, "until", "", "end each partition before its first record at or after `TIME`; attach --until keeps whole batches instead")
	f.StringVar(&r.AtText, "at", "", "print the logs as they were at the last complete recovery point before `TIME`, like attach --at; the value latest selects the newest point")
	f.Int64Var(&r.Count, "count", 0, "stop after `N` records in total")
	f.StringVar(&r.format, "format", "json", "the output `FORMAT`: json, or raw for each value followed by a newline")
	f.StringVar(&r.isolation, "isolation", "read_committed", "the isolation `LEVEL`: read_committed, or read_uncommitted to include aborted and open transactions")
	f.StringVar(&r.Cluster, "cluster", "", "the `ID` of the cluster, if several have the topic")
	f.StringArrayVar(&r.topicIDs, "topic-id", nil, "choose among topics of the same name with `TOPIC=ID`, or with @FILE for the saved output of kafka-topics.sh --describe")
	f.StringVar(&r.Volume, "volume", "", "read the topic from the volume with this `NAME`: an Iggy server, or a clone")
	f.StringVar(&r.maxBatch, "max-batch-size", human.Size(cat.DefaultMaxBatchSize), "refuse a Kafka batch that is larger than `SIZE`, compressed or decompressed")
	r.formats.addFlags(f)
	setChoices(f, "format", "json", "raw")
	setChoices(f, "isolation", "read_committed", "read_uncommitted")
	refuseRepeats(f, "partition", "offset", "end-offset", "since", "until", "at", "count", "format", "isolation", "cluster", "volume", "max-batch-size")
}

// parse checks the flags, and completes the options.
func (r *catRequest) parse(f *pflag.FlagSet, environ []string) error {
	for _, name := range []string{"cluster", "volume"} {
		if f.Changed(name) && f.Lookup(name).Value.String() == "" {
			return fmt.Errorf("--%s is empty; give a value, or omit the flag", name)
		}
	}
	r.Raw = r.format == "raw"
	r.Uncommitted = r.isolation == "read_uncommitted"
	size, err := config.ParseBytes(r.maxBatch)
	r.MaxBatchSize = int(size)
	switch {
	case r.partition < 0 || r.offset < 0:
		return errors.New("--partition and --offset must not be negative")
	case f.Changed("end-offset") && r.endOffset <= r.offset:
		return fmt.Errorf("--end-offset %d is not above offset %d, so no record would be printed", r.endOffset, r.offset)
	case f.Changed("count") && r.Count < 1:
		return errors.New("--count must be at least 1")
	case !r.Raw && r.format != "json":
		return fmt.Errorf("--format %q: use json or raw", r.format)
	case !r.Uncommitted && r.isolation != "read_committed":
		return fmt.Errorf("--isolation %q: use read_committed or read_uncommitted", r.isolation)
	case err != nil || size < 1<<20 || size > math.MaxInt32:
		return fmt.Errorf("--max-batch-size %q: use a size from 1MiB to 2047MiB", r.maxBatch)
	}
	if f.Changed("partition") {
		r.Partition = &r.partition
	}
	if f.Changed("offset") {
		r.Offset = new(uint64(r.offset))
	}
	r.EndOffset = uint64(r.endOffset)
	if err := r.formats.parse(f, environ, &r.Cat); err != nil {
		return err
	}
	if err := r.parseTopics(); err != nil {
		return err
	}
	if err := r.parseAt(f); err != nil {
		return err
	}
	return r.parseTimes(f)
}

func (r *catRequest) parseTopics() (err error) {
	for i, name := range r.Topics {
		if slices.Contains(r.Topics[:i], name) {
			return fmt.Errorf("the topic %s is named twice", name)
		}
	}
	r.TopicIDs, _, err = kafka.ReadTopics(r.topicIDs)
	if err != nil {
		return err
	}
	// A file must have every topic. Otherwise one id that has an effect is enough.
	named := kafka.NamedTopics(r.topicIDs)
	readsNoneNamed := len(named) > 0 && !slices.ContainsFunc(named, r.reads)
	needsAll := len(named) < len(r.topicIDs) || readsNoneNamed
	for _, name := range r.Topics {
		if needsAll && r.TopicIDs[name] == "" {
			return fmt.Errorf("--topic-id %s has no id for the topic %s", strings.Join(r.topicIDs, " "), name)
		}
	}
	return nil
}

// reads reports whether a topic is printed, or is the source of the schemas.
func (r *catRequest) reads(topic string) bool {
	hasSchemas := r.ReadsSchemaTopic() && topic == r.SchemaTopic
	return slices.Contains(r.Topics, topic) || hasSchemas
}

func (r *catRequest) parseAt(f *pflag.FlagSet) (err error) {
	isIggy := func(topic string) bool { return strings.Contains(topic, "/") }
	switch {
	case !f.Changed("at"):
		return nil
	case f.Changed("until"):
		return errors.New("--at and --until both end the logs; use one of them")
	case r.Volume != "" || slices.ContainsFunc(r.Topics, isIggy):
		return errors.New("--at needs the recovery points of a Kafka cluster, so it applies neither to Iggy nor to --volume")
	}
	r.At, err = parseAt(r.AtText)
	return err
}

func (r *catRequest) parseTimes(f *pflag.FlagSet) (err error) {
	now := time.Now()
	if f.Changed("since") {
		r.Since, err = config.ParseTime(r.since, now, time.UTC)
		if err != nil {
			return fmt.Errorf("--since: %w", err)
		}
	}
	if f.Changed("until") {
		r.Until, err = config.ParseTime(r.until, now, time.UTC)
		if err != nil {
			return fmt.Errorf("--until: %w", err)
		}
		if !r.Until.After(r.Since) {
			return fmt.Errorf("--until %s is not after --since, so no record would be printed", r.until)
		}
	}
	return nil
}

func (p *program) cat(ctx context.Context, r *catRequest, c *config.Config) error {
	brokenPipes := make(chan os.Signal, 1) // while it is registered, a write fails instead of ending the process
	signal.Notify(brokenPipes, unix.SIGPIPE)
	defer signal.Stop(brokenPipes)

	complete, err := r.Run(ctx, c, p.stdout, report.Cat{Stderr: p.stderr, Warning: p.warn})
	if err == nil && !complete {
		return errFound
	}
	return err
}
