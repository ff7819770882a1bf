package report

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/human"

	"github.com/dustin/go-humanize"
)

// wholeCents rounds an amount as it is printed, so that a difference agrees with its two amounts.
func wholeCents(amount float64) float64 { return math.Round(amount*100) / 100 }

// costChange describes the difference between two amounts of money.
func costChange(c *estimate.Cost, before, after float64) string {
	before = wholeCents(before)
	after = wholeCents(after)
	if before == after {
		return "about the same"
	}
	return change(before, after, moneyText(c, math.Abs(before-after)))
}

// Estimate prints the result of `tierfs estimate`, beginning with the verdict.
func Estimate(out io.Writer, r estimate.Result, c *config.Config) error {
	w := bufio.NewWriter(out)
	printEstimateVerdict(w, r)
	fmt.Fprintln(w)
	for _, d := range r.Directories {
		fmt.Fprintf(w, "Log directory: %s (%s)\n", d.Path, d.Layout)
		if d.Startup != nil {
			fmt.Fprintf(w, "  At every startup, %s.\n", startupText(d.Startup))
		}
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
		name := Printable(t.Name)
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

// printEstimateVerdict sums up an estimate in a sentence about the disk and one about the cost.
func printEstimateVerdict(w io.Writer, r estimate.Result) {
	fmt.Fprint(w, "Verdict: ")
	if n := len(r.Unreadable); n > 0 {
		fmt.Fprintf(w, "This is incomplete, because %s could not be read.\n         ", human.Quantity(int64(n), "directory"))
	}
	if len(r.Topics) == 0 {
		fmt.Fprintln(w, "There are no segments to base an estimate on.")
		return
	}
	fmt.Fprintln(w, diskVerdict(r.Disk))
	if r.Disk.PeakAfter > r.Disk.After {
		fmt.Fprintf(w, "         Size the disk for the projected peak of %s, not for the %s that tierfs needs at first.\n",
			human.Size(r.Disk.PeakAfter), human.Size(r.Disk.After))
	}
	if r.Cost != nil {
		fmt.Fprintln(w, "         "+costVerdict(r.Cost))
	}
}

func diskVerdict(d estimate.Disk) string {
	switch {
	case d.Moved == 0:
		return "tierfs would save no disk space now, because it would evict nothing."
	case d.Saved <= 0:
		return fmt.Sprintf("tierfs would save no disk space, because it would evict %s and need up to %s itself.",
			human.Size(d.Moved), human.Size(d.Cache+d.Overhead))
	}
	return fmt.Sprintf("tierfs would free %s of disk space (%s).", human.Size(d.Saved), human.Percent(float64(d.Saved), float64(d.Before)))
}

func costVerdict(c *estimate.Cost) string {
	before := wholeCents(c.Before)
	after := wholeCents(c.After)
	switch {
	case after == before:
		return fmt.Sprintf("The monthly cost would change by less than %s, not counting cold reads.", moneyText(c, 0.01))
	case after < before:
		return fmt.Sprintf("The monthly cost would fall by %s (%s), not counting cold reads.", moneyText(c, before-after), human.Percent(before-after, before))
	case c.After-c.AfterRequests < c.Before:
		return fmt.Sprintf("The monthly cost would rise by %s, because the requests cost more than the rest saves.", moneyText(c, after-before))
	}
	return fmt.Sprintf("The monthly cost would rise by %s, not counting cold reads.", moneyText(c, after-before))
}
