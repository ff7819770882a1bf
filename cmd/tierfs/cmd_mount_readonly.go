package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/fs/bucketfs"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/readonly"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
)

// readOnlyFlags are the flags of `tierfs mount` that a broker's mount refuses.
const readOnlyFlags = "from cluster topic volume poll-interval"

// minPollInterval keeps a mistyped interval from flooding the store with requests.
const minPollInterval = 100 * time.Millisecond

// readOnlyRequest holds the arguments of `tierfs mount --read-only`.
type readOnlyRequest struct {
	enabled                   bool
	topics                    config.TopicFilter
	cluster, volume, interval string
}

// addReadOnlyFlags adds --read-only and readOnlyFlags to `tierfs mount`.
func addReadOnlyFlags(cmd *cobra.Command) *readOnlyRequest {
	what := &readOnlyRequest{}
	cmd.Flags().BoolVar(&what.enabled, "read-only", false, "show the partitions in a store instead of serving a broker")
	from := cmd.Flags().Lookup("from") // a forgotten --read-only must not create a volume in this store
	from.Hidden = false
	from.Usage = "with --read-only: the store to show"
	cmd.Flags().StringVar(&what.cluster, "cluster", "", "with --read-only: show only the topics of the cluster with this `ID`")
	addTopicFlag(cmd.Flags(), &what.topics, "with --read-only: show only the topics that match this `GLOB`")
	cmd.Flags().StringVar(&what.volume, "volume", "", "with --read-only: show only the Iggy volume, generic volume or clone with this `NAME`")
	cmd.Flags().StringVar(&what.interval, "poll-interval", "1m", "with --read-only: the `DURATION` between two checks for new uploads and deletions")
	refuseRepeats(cmd.Flags(), "cluster", "volume", "poll-interval")
	return what
}

// checkFlags refuses the flags that have no effect on the requested kind of mount.
func (what *readOnlyRequest) checkFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		own := slices.Contains(strings.Fields(readOnlyFlags), f.Name)
		setting, isSetting := f.Value.(*settingFlag)
		switch {
		case own && !what.enabled:
			err = fmt.Errorf("--%s needs --read-only; a broker's mount takes its store from --store", f.Name)
		case own && f.Name != "from" && f.Value.String() == "":
			err = fmt.Errorf("--%s is empty; give a value, or omit the flag", f.Name)
		case what.enabled && isSetting && !affectsReadOnly(setting.key):
			err = fmt.Errorf("--%s has no effect on a read-only mount; omit it", f.Name)
		}
	})
	return err
}

// affectsReadOnly reports whether a setting has an effect on a read-only mount.
func affectsReadOnly(k config.Key) bool {
	table, _, _ := strings.Cut(k.Path, ".")
	ofCacheOrLog := table == "cache" || table == "log"
	return affects(k, "cat") || ofCacheOrLog ||
		slices.Contains([]string{"fetch.concurrency", "fetch.bandwidth", "fetch.memory", "mount.read_ahead"}, k.Path)
}

// mountReadOnly runs `tierfs mount --read-only`.
func (p *program) mountReadOnly(ctx context.Context, flags *settingFlags, what *readOnlyRequest, args []string, detach bool) error {
	points := slices.DeleteFunc(slices.Clone(args), storeScheme.MatchString)
	if len(points) != 1 {
		return human.Usage(errors.New("a read-only mount takes one directory; usage: tierfs mount --read-only --from STORE MOUNTPOINT"))
	}
	isPoint := func(arg string) bool { return arg == points[0] }
	if err := flags.addMountArguments(slices.DeleteFunc(slices.Clone(args), isPoint)); err != nil {
		return human.Usage(err)
	}
	c, err := flags.load(p)
	if err != nil {
		return err
	}
	o, err := what.options(c)
	if err == nil && c.Origin("log.file").Source == config.FromFlag && !detach && !p.starter.Waiting() {
		err = errors.New("--log-file needs --background; a mount in the foreground logs to stderr")
	}
	if err != nil {
		return human.Usage(err)
	}
	if detach {
		return p.startReadOnly(ctx, c, points[0])
	}
	o.Ready = p.starter.ReportReady
	return interruptible(ctx, func(ctx context.Context) error { return readonly.Serve(ctx, c, points[0], o, p.stderr) })
}

// options returns the options that follow from the flags and the settings alone.
func (what *readOnlyRequest) options(c *config.Config) (bucketfs.Options, error) {
	interval, err := parsePollInterval(what.interval)
	if err != nil {
		return bucketfs.Options{}, err
	}
	o := readonly.Options(c)
	o.Cluster = what.cluster
	o.Volume = what.volume
	o.Interval = interval
	o.Topics = what.topics
	return o, nil
}

// parsePollInterval parses the value of --poll-interval.
func parsePollInterval(text string) (time.Duration, error) {
	interval, err := config.ParseDuration(text)
	if err != nil || interval.Std() < minPollInterval {
		return 0, fmt.Errorf("--poll-interval %q is not a duration of at least %v; give one such as 30s", text, minPollInterval)
	}
	return interval.Std(), nil
}

// startReadOnly runs the same command line without --background, and returns when the mount is ready.
func (p *program) startReadOnly(ctx context.Context, c *config.Config, point string) error {
	return interruptible(ctx, func(ctx context.Context) error {
		if err := p.inBackground().Start(ctx, c); err != nil {
			return err
		}
		fmt.Fprintf(p.stdout, "mounted the store %s read-only on %s\n", storeconn.URL(c), point)
		return nil
	})
}
