package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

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
	bar := p.progress("comparing partitions", progressbar.OptionShowBytes(false))
	r.Progress = func(done, total int64) { showProgress(bar, done, total) }
	var printing sync.Mutex
	r.Step = func(text string) {
		printing.Lock()
		defer printing.Unlock()
		fmt.Fprintln(p.stderr, progressPrefix+printable(text))
	}
	do := realign.Preview
	if r.yes {
		do = realign.Run
	}
	report, err := do(ctx, r.Options)
	_ = bar.Clear() // an error means that the terminal is gone
	if report == nil {
		return err
	}
	var leftOut error
	for _, d := range report.Partitions {
		d.LeftOut = p.advice.Complete(d.LeftOut)
		d.LeaderDiffers = p.advice.Complete(d.LeaderDiffers)
		if r.yes && !d.Realigned {
			leftOut = errFound
		}
	}
	if n := len(report.Uncompared); n > 0 {
		p.warn(fmt.Sprintf("%s (%s%s) could not be fully compared, because a replica has no manifest",
			quantity(n, "partition"), strings.Join(report.Uncompared[:min(n, 3)], ", "), when(n > 3, ", …")))
	}
	if r.json {
		return cmp.Or(err, printJSON(p.stdout, report), leftOut)
	}
	return cmp.Or(err, p.printRealignment(report, r.yes), leftOut)
}

func (p *program) printRealignment(r *realign.Report, executed bool) error {
	w := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
	for _, in := range r.Unfinished {
		fmt.Fprintf(w, "%s is unfinished; --yes for its topic restores its replicas %v.\n", printable(in.Name()), in.Replicas)
	}
	if len(r.Partitions) == 0 {
		fmt.Fprintf(w, "No %spartition has diverged.\n", when(len(r.Unfinished)+len(r.Uncompared) > 0, "compared "))
		return w.Flush()
	}
	fmt.Fprintln(w, "PARTITION\tWASTED\tPER MONTH\tKEEP\tREPLACE\tACTION")
	var wasted, freed int64
	costs := map[string]float64{}
	for _, d := range r.Partitions {
		cost := "-"
		if d.WastedMonth > 0 {
			cost = fmt.Sprintf("%.2f %s", d.WastedMonth, printable(d.Currency))
			costs[d.Currency] += d.WastedMonth
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\t%s\n", printable(d.Name()), human.Size(d.WastedBytes), cost,
			d.Leader, strings.Trim(fmt.Sprint(d.Replace), "[]"), realignAction(d, executed))
		wasted += d.WastedBytes
		if d.Realigned || (!executed && d.LeftOut == "") {
			freed += d.WastedBytes
		}
	}
	for _, d := range r.Partitions {
		if d.LeaderDiffers != "" && d.LeftOut == "" && !executed {
			fmt.Fprintf(w, "\n%s: %s\n", printable(d.Name()), printable(d.LeaderDiffers))
		}
	}
	fmt.Fprintf(w, "\nExtra copies: %s in %s", human.Size(wasted), quantity(len(r.Partitions), "partition"))
	for _, currency := range slices.Sorted(maps.Keys(costs)) {
		fmt.Fprintf(w, ", %.2f %s per month", costs[currency], printable(currency))
	}
	if executed {
		fmt.Fprintf(w, ".\nThe store frees %s when the old objects expire.\n", human.Size(freed))
	} else {
		fmt.Fprintf(w, ".\nNothing was changed.%s\n", when(freed > 0, " Add --yes to free "+human.Size(freed)+"."))
	}
	return w.Flush()
}

func realignAction(d *realign.Diverged, executed bool) string {
	switch {
	case d.Realigned:
		return "realigned"
	case d.LeftOut != "":
		return "left out: " + printable(d.LeftOut)
	case executed:
		return "not finished; run the command again"
	case d.Spare != nil:
		return fmt.Sprintf("replace, with a temporary replica on broker %d", *d.Spare)
	}
	return fmt.Sprintf("replace without a spare broker: only %d replicas stay in sync meanwhile", len(d.Replicas)-1)
}
