package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/serve"
	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/logview"
)

const serveHelp = `Serve lets unmodified Kafka clients read the topics of a store, without a broker, a mount or root.
It only reads the store, and follows it as the cluster uploads more. It refuses producers, and
cannot replace a lost cluster: attach does that.

Consumer groups work as in Kafka, but are unrelated to the cluster's. Their offsets are in a local file.

It prints a line with its address when it is ready, and runs until it is interrupted. See
docs/read-bucket.md.`

const serveExample = `  # All topics, for your own clients on this machine
  tierfs serve --from s3://my-bucket/kafka

  # A deleted topic, on another port
  tierfs serve --from s3://my-bucket/kafka --topic orders --listen 127.0.0.1:19092

  # For other machines
  tierfs serve --from s3://my-bucket/kafka --listen :9093 --advertise replica.example.com:9093 --tls-cert server.pem --tls-key server.key --users users.txt`

// serveRequest holds the arguments of `tierfs serve`.
type serveRequest struct {
	serve.Options
	network          serve.Network
	topicIDs         []string
	interval, atText string
	at               time.Time
}

func serveCommand(p *program) *cobra.Command {
	var r serveRequest
	cmd := &cobra.Command{
		Use: "serve --from STORE", Short: "Serve the topics of a store to Kafka clients",
		Long: serveHelp, Example: serveExample, Args: between(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
	}
	flags := addSettingFlags(cmd)
	showFromFlag(cmd, "the store")
	r.addFlags(cmd.Flags())

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := r.parse(cmd.Flags()); err != nil {
			return human.Usage(err)
		}
		c, err := flags.load(p)
		if err != nil {
			return err
		}

		// The settings file may be a mount's, whose port this server must not take.
		if cmd.Flags().Changed("admin-listen") {
			r.Admin = c.Admin.Listen
		}
		if r.atText != "" {
			r.Follow.Past = func(ctx context.Context, c *catalog.Catalog) (follow.Past, error) { return p.servedPoint(ctx, c, &r) }
		}
		r.Ready = func(s serve.Status) {
			fmt.Fprintf(p.stdout, "serving %s of %s on %s\n", human.Quantity(int64(s.Topics), "topic"), s.Location, s.Address)
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error { return serve.Serve(ctx, c, r.Options, p.stderr) })
	}
	return cmd
}

func (r *serveRequest) addFlags(f *pflag.FlagSet) {
	f.StringVar(&r.network.Listen, "listen", "127.0.0.1:9092", "accept clients on `HOST:PORT`")
	f.StringVar(&r.network.Advertise, "advertise", "", "tell clients to connect to `HOST:PORT` instead of the listening address")
	f.StringVar(&r.network.Peers, "peers", "", "share the work among the servers with the advertised addresses in this `LIST`, separated by commas and in the same order on each; the first one has the groups")
	f.StringVar(&r.network.Certificate, "tls-cert", "", "use TLS with the certificate chain in this PEM `FILE`")
	f.StringVar(&r.network.Key, "tls-key", "", "the PEM `FILE` with the private key of --tls-cert")
	f.StringVar(&r.network.Users, "users", "", "require SASL/PLAIN, for the users in this `FILE`; each line has a name, a password, and the globs of the topics that the user may read")
	f.BoolVar(&r.network.AllowAnonymous, "allow-anonymous", false, "admit other users of this machine without --users, and other machines without TLS or --users")
	addTopicFlag(f, &r.Follow.Topics, "serve only the topics that match this `GLOB`; an exact name also selects a deleted topic, or one without tiering")
	f.StringVar(&r.Follow.Cluster, "cluster", "", "the `ID` of the cluster, if the store has several")
	f.StringArrayVar(&r.topicIDs, "topic-id", nil, "choose among topics of the same name with `TOPIC=ID`, or with @FILE for the saved output of kafka-topics.sh --describe")
	f.StringVar(&r.atText, "at", "", "serve the logs as they were at the last complete recovery point before `TIME`, like attach --at; the value latest selects the newest point")
	f.BoolVar(&r.Follow.IncludeRemoved, "include-removed", false, "begin each partition at the oldest record that backup.history keeps, instead of the log start offset")
	f.StringVar(&r.interval, "poll-interval", "10s", "the `DURATION` between two checks for new records and topics")
	f.StringVar(&r.StateDir, "state-dir", "", "keep the offsets of consumer groups in `DIR` (default ~/.local/state/tierfs/serve-CLUSTER)")

	admin := f.Lookup("admin-listen")
	admin.Hidden, admin.Usage = false, "serve /metrics, /healthz and /readyz on this address"
	annotate(admin, placeholderKey, "HOST:PORT")
	refuseRepeats(f, serveValueFlags()...)
}

// serveValueFlags returns the flags of `tierfs serve` that take exactly one value.
func serveValueFlags() []string {
	return []string{"listen", "advertise", "peers", "tls-cert", "tls-key", "users", "cluster", "at", "poll-interval", "state-dir"}
}

// parse checks the flags, and completes the options.
func (r *serveRequest) parse(f *pflag.FlagSet) (err error) {
	for _, name := range serveValueFlags() {
		if f.Changed(name) && f.Lookup(name).Value.String() == "" {
			return fmt.Errorf("--%s is empty; give a value, or omit the flag", name)
		}
	}
	r.Endpoint, err = r.network.Resolve()
	if err != nil {
		return err
	}

	r.Follow.Interval, err = parsePollInterval(r.interval)
	if err != nil {
		return err
	}

	r.Follow.TopicIDs, _, err = kafka.ReadTopics(r.topicIDs)
	if err != nil {
		return err
	}
	for _, name := range kafka.NamedTopics(r.topicIDs) {
		if !r.Follow.Topics.Match(name) {
			return fmt.Errorf("--topic-id names %s, which no --topic selects", name)
		}
	}

	if r.atText == "" {
		return nil
	}
	if f.Changed("poll-interval") {
		return errors.New("--poll-interval has no effect with --at, whose logs never change; omit it")
	}
	r.at, err = parseAt(r.atText)
	return err
}

// servedPoint returns the topics and the ranges that `attach --at` would choose.
func (p *program) servedPoint(ctx context.Context, c *catalog.Catalog, r *serveRequest) (follow.Past, error) {
	o := r.Follow
	point, err := attach.LogsAt(ctx, c, attach.Selection{
		Cluster: o.Cluster, Topics: o.Topics, TopicIDs: o.TopicIDs, At: r.at, AtText: r.atText, IncludeRemoved: o.IncludeRemoved,
	})
	if err != nil {
		return follow.Past{}, err
	}

	past := follow.Past{Cluster: point.Cluster, Topics: map[string]follow.PastTopic{}}
	for name, t := range point.Topics {
		topic := follow.PastTopic{ID: t.ID}
		for _, l := range t.Logs {
			topic.Ranges = append(topic.Ranges, logview.Range{Start: l.Start, End: l.End, Losses: l.Losses, PointEpoch: l.PointEpoch})
		}
		past.Topics[name] = topic
	}

	fmt.Fprintf(p.stderr, "the logs are those of the recovery point of %s\n", report.SavedAt(point.At))
	for _, text := range slices.Concat(point.Incomplete, point.Notes) {
		p.warn(text)
	}
	return past, nil
}
