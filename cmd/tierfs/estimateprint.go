package main

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/estimate"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/settings"
)

func printEstimate(out io.Writer, r estimateResult, c *config.Config) error {
	w := bufio.NewWriter(out)
	for _, d := range r.Directories {
		fmt.Fprintf(w, "Log directory: %s (%s)\n", d.Path, d.Layout)
	}
	fmt.Fprintln(w)
	printEstimatedTopics(w, r.Topics, c)
	printEstimatedTotals(w, r)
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
	fmt.Fprintln(table, "TOPIC\tPARTITIONS\tLOCAL RETENTION\tSIZE\tMOVES\tSTAYS\tWHY IT STAYS")
	for _, t := range slices.SortedStableFunc(slices.Values(topics), func(a, b estimate.Topic) int { return cmp.Compare(b.Bytes, a.Bytes) }) {
		reasons := slices.SortedFunc(maps.Keys(t.StayBytes), func(a, b estimate.Reason) int {
			return cmp.Or(cmp.Compare(t.StayBytes[b], t.StayBytes[a]), cmp.Compare(a, b))
		})
		var why []string
		for _, reason := range reasons {
			why = append(why, reason.Label()+" "+human.Size(t.StayBytes[reason]))
		}
		name, rule := t.Name, settings.RetentionText(c.Retention.For(t.Name))
		if strings.ContainsFunc(name, unicode.IsControl) { // a generic topic is any directory
			name = strconv.Quote(name)
		}
		if t.StayBytes[estimate.Internal]+t.StayBytes[estimate.Compacted]+t.StayBytes[estimate.Rule] == t.Bytes {
			rule = "-"
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%s\t%s\t%s\t%s\n",
			name, t.Replicas, rule, human.Size(t.Bytes), human.Size(t.MoveBytes), human.Size(t.Bytes-t.MoveBytes), strings.Join(why, ", "))
	}
	fmt.Fprintln(table)
	_ = table.Flush() // the caller's Flush reports the error
	if slices.ContainsFunc(topics, func(t estimate.Topic) bool { return t.StayBytes[estimate.Checkpoint] > 0 }) {
		fmt.Fprint(w, "\"checkpoint\" is usually temporary: Kafka writes its checkpoints once a minute, and newer segments wait for that.\n\n")
	}
}

func printEstimatedTotals(w io.Writer, r estimateResult) {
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
	if r.Store.Bytes > 0 {
		fmt.Fprintf(w, "Store:  %s, including the sealed segments that also stay local\n", human.Size(r.Store.Bytes))
	} else {
		fmt.Fprintln(w, "Store:  nothing to upload yet")
	}
	if r.Store.SharedBytes > 0 {
		fmt.Fprintf(w, "        not counted again: %s of identical segments in other replicas\n", human.Size(r.Store.SharedBytes))
	}
	if c := r.Cost; c != nil {
		money := func(amount float64) string {
			return strings.TrimSpace(humanize.FormatFloat("#,###.##", amount) + " " + c.Currency)
		}
		difference := change(c.Before, c.After, money(max(c.Before-c.After, c.After-c.Before)))
		if money(c.Before) == money(c.After) {
			difference = "about the same"
		}
		fmt.Fprintf(w, "Cost:   %s a month now, %s with tierfs: %s\n", money(c.Before), money(c.After), difference)
		parts := slices.DeleteFunc(
			[]string{"disk " + money(c.AfterDisk), "storage " + money(c.AfterStorage), "write requests " + money(c.AfterRequests)},
			func(part string) bool { return strings.HasSuffix(part, " "+money(0)) })
		fmt.Fprintf(w, "        %s\n", strings.TrimPrefix(strings.Join(parts, ", ")+"; reads are not included", "; "))
		fmt.Fprintf(w, "Prices: disk %s and storage %s %s per GiB and month, %s per 1,000 write requests\n",
			config.Price(c.DiskGiBMonth), config.Price(c.StorageGiBMonth), c.Currency, config.Price(c.Writes1000))
		if len(c.Assumed) > 0 {
			fmt.Fprintf(w, "        AWS list prices (gp3, S3) stand in for %s\n", strings.Join(c.Assumed, ", "))
		}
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
	return fmt.Sprintf("saves %s (%.0f %%)", difference, 100*(before-after)/before)
}
