package report

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// history prints the rows about the backup's history, and the losses that it can undo.
func (t statusTable) history(s *status.Status) {
	if b := s.Backup; b != nil && b.State == "on" {
		t.row("history", "%s of removed records in the store", human.Size(b.HistoryBytes))
	}
	for _, l := range s.LostRecords {
		t.row("lost records", "%s: %s", human.Minute(l.Since), health.LostText(l))
		if l.Command != "" {
			t.row("", "%s", l.Command)
		}
	}
	if s.MoreLostRecords > 0 {
		t.row("lost records", "%d more, which `tierfs topics %s --history` lists", s.MoreLostRecords, health.Advice(s).From())
	}
}

// printTopicHistory prints the table and the changes of `tierfs topics --history`.
func printTopicHistory(w io.Writer, topics []topicreport.Topic) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "CLUSTER\tTOPIC\tID\tEARLIEST --at\tOLDEST RECORD\tREMOVED OFFSETS\tCHANGES\tERASED BEFORE\tSTATE")
	var points, placeholder bool
	latest := map[string]time.Time{} // by cluster
	for _, t := range topics {
		h := t.History
		if !h.Latest.IsZero() {
			latest[t.Cluster] = h.Latest
		}
		earliest := "-"
		if !h.Earliest.IsZero() { // --at takes the last point before its time
			earliest = PointTime(h.Earliest)
		}
		points = points || h.Points > 0
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%d\t%d\t%s\t%s\n", Printable(cmp.Or(t.Cluster, "-")), Printable(t.Name), Printable(cmp.Or(t.ID, "-")),
			earliest, human.Minute(t.Oldest), h.RemovedOffsets, len(h.Changes), erasedBefore(h.Erasure), storedTopicState(t))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	printCommand := func(command string) {
		fmt.Fprintf(w, "  %s\n", Printable(command))
		placeholder = placeholder || strings.Contains(command, "HOST:PORT")
	}
	for _, t := range topics {
		for _, c := range t.History.Changes {
			fmt.Fprintf(w, "\n%s  %s\n", human.Time(c.Seen), Printable(c.Description))
			for _, s := range c.Settings {
				fmt.Fprintf(w, "  %s\n", Printable(s.String()))
			}
			if c.Removes {
				printCommand(cmp.Or(c.Command, "the store does not have all records of the time before that"))
			}
		}
		for _, g := range t.History.SkippedGroups {
			fmt.Fprintf(w, "\n%s.\nOnce the topic has those records again (docs/recover.md#replace-the-topic), stop the group's consumers and run:\n", g.Describe(Printable(t.Name)))
			printCommand(g.Command)
		}
	}
	printBlockers(w, topics)
	fmt.Fprintln(w, "\n`tierfs attach` and `tierfs cat` with --include-removed read from OLDEST RECORD up to now.")
	for _, cluster := range slices.Sorted(maps.Keys(latest)) {
		fmt.Fprintf(w, "The changes of cluster %s are known up to %s (%s). Later ones appear with its next recovery point.\n",
			Printable(cluster), human.Time(latest[cluster]), ago(latest[cluster]))
	}
	if placeholder {
		fmt.Fprintln(w, "In a command, replace HOST:PORT with a broker, because neither the store nor kafka.bootstrap_servers names one.")
	}
	if !points && slices.ContainsFunc(topics, func(t topicreport.Topic) bool { return !t.Gone }) {
		fmt.Fprintln(w, "The store has no recovery points of these topics, so --at does not work, and their changes are unknown.\n"+
			"Kafka's mounts write them with backup.enabled and kafka.bootstrap_servers.")
	}
	return nil
}

func erasedBefore(e *topicreport.Erasure) string {
	switch {
	case e == nil:
		return "-"
	case !e.Scheduled.At.IsZero():
		return human.Minute(e.Scheduled.Before) + " from " + human.Minute(e.Scheduled.At.Add(time.Minute))
	case e.Before.IsZero():
		return "unknown"
	}
	return human.Minute(e.Before)
}

// printBlockers prints what holds ERASED BEFORE back, with the topics that it concerns.
func printBlockers(w io.Writer, topics []topicreport.Topic) {
	const maxNames = 3
	names := map[string][]string{} // by the text of a hold
	for _, t := range topics {
		for _, h := range cmp.Or(t.History.Erasure, &topicreport.Erasure{}).Blockers {
			text := Printable(h.Reason) + ".\n  " + Printable(cmp.Or(h.Fix, "this ends by itself"))
			names[text] = append(names[text], Printable(t.Name))
		}
	}
	for _, text := range slices.Sorted(maps.Keys(names)) {
		all := slices.Compact(names[text])
		which := strings.Join(all[:min(len(all), maxNames)], ", ") + human.When(len(all) > maxNames, fmt.Sprintf(" and %d more", len(all)-maxNames))
		fmt.Fprintf(w, "\nERASED BEFORE of %s: %s\n", which, text)
	}
}
