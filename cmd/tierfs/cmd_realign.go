package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/realign"
)

const realignHelp = `Realign lists the partitions whose replicas have different segment boundaries, and what their extra
copies in the store cost. With --yes, it has Kafka remove and add each follower that differs from its
leader, and the follower's mount seeds it. The partition keeps its brokers, their order and its leader.
The cost needs prices.storage_gib_month on the mounts.

After an interruption, run the command again, from any machine. With --yes, the exit status is 1 if a
partition is left out. See docs/reference/sharing.md.`

const realignExample = `  # Show the diverged partitions
  tierfs realign --from s3://my-bucket/kafka --bootstrap-server kafka-1:9092

  # Realign one topic
  tierfs realign --from s3://my-bucket/kafka --bootstrap-server kafka-1:9092 --topic orders --yes`

// realignRequest holds the arguments of `tierfs realign`.
type realignRequest struct {
	realign.Options
	bootstrap, commandConfig string
	yes, json                bool
}

func realignCommand(p *program) *cobra.Command {
	var r realignRequest
	cmd := &cobra.Command{
		Use:   "realign --from STORE --bootstrap-server HOST:PORT",
		Short: "Replace diverged replicas, so that the store keeps one copy",
		Long:  realignHelp, Example: realignExample, Args: between(0, 0),
	}
	flags := addSettingFlags(cmd)
	showFromFlag(cmd, "the store")
	f := cmd.Flags()
	f.StringVar(&r.bootstrap, "bootstrap-server", "", "`HOST:PORT` of brokers of the cluster, separated by commas")
	f.StringVar(&r.commandConfig, "command-config", "", "a client.properties `FILE` with the TLS and SASL settings")
	addTopicFlag(f, &r.Topics, "realign only the topics that match `GLOB`")
	f.BoolVar(&r.yes, "yes", false, "replace the replicas; without it, nothing is changed")
	f.BoolVar(&r.json, "json", false, "print JSON")
	refuseRepeats(f, "bootstrap-server", "command-config")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if r.bootstrap == "" {
			return human.Usage(errors.New("name the cluster with --bootstrap-server HOST:PORT"))
		}
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		client, err := realign.Connect(r.bootstrap, r.commandConfig)
		if err != nil {
			return human.Usage(err)
		}
		defer client.Close()
		r.Kafka = client
		p.advice.BootstrapServers = r.bootstrap
		p.advice.CommandConfig = r.commandConfig
		access := storeconn.ReadOnly
		if r.yes {
			access = storeconn.NoVolume
		}
		return storeconn.With(cmd.Context(), c, access, func(s *bucket.Bucket, _ string) error {
			r.Options.Options = catalog.Options{Store: s, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)}
			return interruptible(cmd.Context(), func(ctx context.Context) error { return p.realign(ctx, r) })
		})
	}
	return cmd
}

func (p *program) realign(ctx context.Context, r realignRequest) error {
	bar := report.NewBar(p.stderr, "comparing partitions", progressbar.OptionShowBytes(false))
	r.Progress = func(done, total int64) { report.ShowProgress(bar, done, total) }
	var printing sync.Mutex
	r.Step = func(text string) {
		printing.Lock()
		defer printing.Unlock()
		fmt.Fprintln(p.stderr, report.ProgressPrefix+report.Printable(text))
	}
	do := realign.Preview
	if r.yes {
		do = realign.Run
	}
	result, err := do(ctx, r.Options)
	_ = bar.Clear() // an error means that the terminal is gone
	if result == nil {
		return err
	}
	var leftOut error
	for _, d := range result.Partitions {
		d.LeftOut = p.advice.Complete(d.LeftOut)
		d.LeaderDiffers = p.advice.Complete(d.LeaderDiffers)
		if r.yes && !d.Realigned {
			leftOut = errFound
		}
	}
	if len(result.Uncompared) > 0 {
		p.warn(report.UncomparedText(result.Uncompared))
	}
	if r.json {
		return cmp.Or(err, report.JSON(p.stdout, result), leftOut)
	}
	return cmp.Or(err, report.Realignment(p.stdout, result, r.yes), leftOut)
}
