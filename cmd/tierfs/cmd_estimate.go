package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/human"
)

// estimateFlags are the settings that have a flag of their own in `tierfs estimate`.
var estimateFlags = []struct{ name, path, help string }{
	{"local-retention", "retention.default_local_retention_age", "keep segments local for this `DURATION`, unless a topic rule sets another (default 1d)"},
	{"disk-price", "prices.disk_gib_month", "`PRICE` of a GiB of the broker's disk per month (default 0.08 USD)"},
	{"storage-price", "prices.storage_gib_month", "`PRICE` of a GiB in the store per month (default 0.023 USD)"},
	{"write-price", "prices.writes_1000", "`PRICE` of 1,000 write requests (default 0.005 USD)"},
	{"compression", "store.compression", "compression `MODE` of uploads: off, auto or zstd (default off)"},
	{"cache-size", "cache.size", "maximum `SIZE` of the chunk cache (default 4GiB)"},
	{"layout", "mount.layout", "`LAYOUT` of the directories: auto, kafka, iggy or generic (default auto)"},
}

func estimateCommand(p *program) *cobra.Command {
	var asJSON bool
	flags := &settingFlags{}
	cmd := &cobra.Command{
		Use:   "estimate DIR...",
		Short: "Estimate how much disk space and money tierfs would save",
		Long: `Estimate reads log directories that tierfs does not manage yet. It shows for each topic what
would stay local and what would move to the store, then the disk space saved and the monthly cost
before and after. It also compresses samples of the segments to show what compression would save.

The broker can keep running. The command changes nothing, needs neither root nor a store, and uses
the same retention rules and settings file as a mount. See docs/reference/measuring.md for its assumptions.`,
		Example: `  # What would tierfs save with the default local retention of one day?
  tierfs estimate /var/lib/kafka

  # Keep six hours local on two disks, with your own prices
  tierfs estimate --local-retention 6h --disk-price 0.10 --storage-price 0.015 /data1/kafka /data2/kafka

  # Apply the topic rules of a settings file, and print JSON
  tierfs estimate --config tierfs.toml --json /var/lib/kafka`,
		Args: func(_ *cobra.Command, dirs []string) error {
			if len(dirs) == 0 {
				return errors.New("name at least one log directory, such as `tierfs estimate /var/lib/kafka`")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, dirs []string) error {
			return interruptible(cmd.Context(), func(ctx context.Context) error {
				return p.estimate(ctx, flags, dirs, asJSON)
			})
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the estimate as JSON")
	cmd.Flags().StringVar(&flags.file, "config", "", "settings `FILE` (default "+config.DefaultFile+" if it exists)")
	for _, f := range estimateFlags {
		cmd.Flags().Var(&settingFlag{into: &flags.settings, key: config.Key{Path: f.path}, flag: f.name}, f.name, f.help)
	}
	return cmd
}

func (p *program) estimate(ctx context.Context, flags *settingFlags, dirs []string, asJSON bool) error {
	c, warnings, err := estimate.LoadSettings(flags.input(p))
	if err != nil {
		return err
	}
	bar := p.progress("reading segments", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
	result, err := estimate.ForSettings(ctx, dirs, c, warnings, func(done, total int64) {
		showProgress(bar, done, total)
	})
	_ = bar.Finish() // an error means that the terminal is gone
	if err != nil {
		return err
	}
	if asJSON {
		err = printJSON(p.stdout, result)
	} else {
		err = printEstimate(p.stdout, result, c)
	}
	if n := len(result.Unreadable); n > 0 && err == nil {
		return fmt.Errorf("the estimate leaves out %s that could not be read, such as %s; run the command as the broker's user if permissions are the cause",
			english.Plural(n, "directory", "directories"), result.Unreadable[0])
	}
	return err
}

func printEstimate(out io.Writer, r estimate.Result, c *config.Config) error {
	w := bufio.NewWriter(out)
	printEstimateVerdict(w, r)
	fmt.Fprintln(w)
	for _, d := range r.Directories {
		fmt.Fprintf(w, "Log directory: %s (%s)\n", d.Path, d.Layout)
	}
	fmt.Fprintln(w)
	printEstimatedTopics(w, r.Topics, c)
	printEstimatedTotals(w, r)
	printEstimatedCompression(w, r, c)
	for _, warning := range r.Warnings {
		fmt.Fprintf(w, "Warning: %s\n", warning)
	}
	for _, problem := range r.Unreadable {
		fmt.Fprintf(w, "Not counted: %s\n", problem)
	}
	return w.Flush()
}

// printEstimatedTopics prints a table with the largest topic first.
func printEstimatedTopics(w io.Writer, topics []estimate.Topic, c *config.Config) {
	if len(topics) == 0 {
		fmt.Fprint(w, "No segments were found.\n\n")
		return
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "TOPIC\tPARTITIONS\tLOCAL RETENTION\tSIZE\tMOVES\tSTAYS\tPEAK\tWHY IT STAYS")
	largestFirst := func(a, b estimate.Topic) int { return cmp.Compare(b.Bytes, a.Bytes) }
	for _, t := range slices.SortedStableFunc(slices.Values(topics), largestFirst) {
		reasons := slices.SortedFunc(maps.Keys(t.StayBytes), func(a, b estimate.Reason) int {
			return cmp.Or(cmp.Compare(t.StayBytes[b], t.StayBytes[a]), cmp.Compare(a, b))
		})
		var why []string
		for _, reason := range reasons {
			why = append(why, reason.Label()+" "+human.Size(t.StayBytes[reason]))
		}
		name := printable(t.Name)
		rule := settings.RetentionText(c.Retention.For(t.Name))
		if t.StayBytes[estimate.Internal]+t.StayBytes[estimate.Compacted]+t.StayBytes[estimate.Rule] == t.Bytes {
			rule = "-"
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%s\t%s\t%s\t%s\t%s\n",
			name, t.Replicas, rule, human.Size(t.Bytes), human.Size(t.MoveBytes), human.Size(t.Bytes-t.MoveBytes), human.Size(t.PeakBytes), strings.Join(why, ", "))
	}
	fmt.Fprintln(table)
	_ = table.Flush() // the caller's Flush reports the error
	if slices.ContainsFunc(topics, func(t estimate.Topic) bool { return t.StayBytes[estimate.Checkpoint] > 0 }) {
		fmt.Fprint(w, "\"checkpoint\" is usually temporary: Kafka writes its checkpoints once a minute, and newer segments wait for that.\n\n")
	}
}

// moneyText formats an amount in the currency of a cost.
func moneyText(c *estimate.Cost, amount float64) string {
	return strings.TrimSpace(humanize.FormatFloat("#,###.##", wholeCents(amount)) + " " + c.Currency)
}

func printEstimatedTotals(w io.Writer, r estimate.Result) {
	d := r.Disk
	fmt.Fprintf(w, "Disk:   %s now, %s with tierfs: %s\n", human.Size(d.Before), human.Size(d.After), change(float64(d.Before), float64(d.After), human.Size(max(d.Saved, -d.Saved))))
	added := human.Size(d.Overhead) + " for markers and the reserve"
	if d.Cache > 0 {
		added = "up to " + human.Size(d.Cache) + " of chunk cache and " + added
	}
	fmt.Fprintf(w, "        %s stays, plus %s\n", human.Size(d.Before-d.Moved), added)
	if d.Saved < 0 {
		fmt.Fprintln(w, "        the reserve is a fixed cost for each log directory: it does not grow with the data")
	}
	printEstimatedPeak(w, r)
	printEstimatedBandwidth(w, r.Directories)
	printEstimatedLimits(w, r.Brokers)
	if r.Store.Bytes > 0 {
		fmt.Fprintf(w, "Store:  %s, including the sealed segments that also stay local\n", human.Size(r.Store.Bytes))
	} else {
		fmt.Fprintln(w, "Store:  nothing to upload yet")
	}
	if r.Store.TailBytes > 0 {
		fmt.Fprintf(w, "        plus %s for the backup's tails\n", human.Size(r.Store.TailBytes))
	}
	if r.Store.AdoptionTailBytes > r.Store.TailBytes {
		fmt.Fprintf(w, "          at first up to %s of tails, because the backup also copies segments that wait for their upload\n",
			human.Size(r.Store.AdoptionTailBytes))
	}
	if r.Store.HistoryBytes > 0 {
		fmt.Fprintf(w, "        plus %s of removed records for backup.history\n", human.Size(r.Store.HistoryBytes))
	}
	if r.Store.SharedBytes > 0 {
		fmt.Fprintf(w, "        not counted again: %s of identical segments in other replicas\n", human.Size(r.Store.SharedBytes))
	}
	printEstimatedTraffic(w, r.Store)
	if c := r.Cost; c != nil {
		money := func(amount float64) string { return moneyText(c, amount) }
		fmt.Fprintf(w, "Cost:   %s a month now, %s with tierfs: %s\n", money(c.Before), money(c.After), costChange(c, c.Before, c.After))
		parts := slices.DeleteFunc(
			[]string{
				"disk " + money(c.AfterDisk), "storage " + money(c.AfterStorage), "tails " + money(c.AfterTails),
				"history " + money(c.AfterHistory), "requests " + money(c.AfterRequests),
			},
			func(part string) bool { return strings.HasSuffix(part, " "+money(0)) })
		fmt.Fprintf(w, "        %s\n", strings.TrimPrefix(strings.Join(parts, ", ")+"; cold reads are not included", "; "))
		fmt.Fprintln(w, "        disk and storage are priced at today's sizes; the other costs are projections")
		fmt.Fprintf(w, "Prices: disk %s and storage %s %s per GiB and month, %s per 1,000 writes, %.3g per 1,000 reads\n",
			config.Price(c.DiskGiBMonth), config.Price(c.StorageGiBMonth), c.Currency, config.Price(c.Writes1000), c.Reads1000)
		if len(c.Assumed) > 0 {
			fmt.Fprintf(w, "        AWS list prices (gp3, S3 Standard, us-east-1) stand in for %s\n", strings.Join(c.Assumed, ", "))
		}
		printAssumedBucket(w, r)
	}
	if r.Store.Sharing {
		fmt.Fprint(w, "\nReplicas share one object for identical segments. With replication factor 3, the cluster's storage\n"+
			"can be as little as a third of the sum of separate estimates for its brokers.\n")
	} else {
		fmt.Fprint(w, "\nReplicas would not share objects (see store.share), so each broker stores its own copy.\n")
	}
}

// change describes the difference between two amounts.
func change(before, after float64, difference string) string {
	switch {
	case after == before:
		return "no change"
	case after > before:
		return difference + " more"
	}
	return fmt.Sprintf("saves %s (%s)", difference, human.Percent(before-after, before))
}
