package report

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
)

// FindingsPerKind is how many findings of each kind are printed without --all.
const FindingsPerKind = 3

// Checked prints a summary for each kind of finding, advice on repairs, and the totals, which
// are always the last line. all and repair are the command's flags. With all, it prints only the totals.
func Checked(w io.Writer, r admin.CheckResult, all, repair bool) {
	repairable := false
	for _, g := range r.Groups {
		if !all && g.Findings > FindingsPerKind {
			fmt.Fprintf(w, "%s (--all lists them)\n", groupSummary(g))
		}
		repairable = repairable || check.Repairable(check.Kind(g.Kind))
	}
	if repairable && !all && !repair {
		fmt.Fprintln(w, "some findings may be repairable without data loss: run `tierfs check --repair --from STORE DIR`")
	}
	fmt.Fprintf(w, "checked %s, %s, %s: %s\n", english.Plural(int(r.Partitions), "partition", ""),
		english.Plural(int(r.Records), "uploaded segment", ""),
		english.Plural(int(r.Objects), "object", ""), english.Plural(int(r.Findings), "finding", ""))
}

// groupSummary describes the findings of one kind. The group's problem has a plural verb, so it
// is left out for a single file, whose first findings have been printed anyway.
func groupSummary(g admin.FindingGroup) string {
	if g.Files == 1 {
		return fmt.Sprintf("1 file has %d findings of the kind %q: %s", g.Findings, g.Kind, g.Cause)
	}
	if check.Kind(g.Kind).IsOfPartition() {
		return fmt.Sprintf("%s %s: %s", human.Quantity(g.Files, "partition"), g.Problem, g.Cause)
	}
	return fmt.Sprintf("%s in %s %s: %s",
		human.Quantity(g.Files, "file"), english.Plural(int(g.Partitions), "directory", ""), g.Problem, g.Cause)
}

// Drill prints the clusters of a report. The command's error says why a drill has failed.
func Drill(w io.Writer, r *drill.Report) {
	if len(r.Clusters) == 0 {
		return
	}
	topics := 0
	for _, c := range r.Clusters {
		topics += len(c.Topics)
		printDrilledCluster(w, c)
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "not checked: "+strings.Join(r.NotChecked, "; "))
	if r.OK {
		fmt.Fprintf(w, "ok: %s in %s could be attached\n", quantity(topics, "topic"), r.Store)
	}
}

func printDrilledCluster(w io.Writer, c drill.Cluster) {
	state := "no cluster state was read"
	if !c.StateCaptured.IsZero() {
		state = "settings, group offsets and ACLs were saved " + SavedAt(c.StateCaptured)
	}
	fmt.Fprintf(w, "cluster %s: %s\n", Printable(cmp.Or(c.ID, "without an id")), state)
	if p := c.RecoveryPoint; p != nil {
		if !p.Captured.IsZero() {
			fmt.Fprintln(w, "the groups would get their offsets from the recovery point of "+SavedAt(p.Captured))
		}
		for _, note := range p.Notes {
			fmt.Fprintln(w, "note: "+note)
		}
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "TOPIC\tRESULT\tPARTITIONS\tSIZE\tUP TO\tAGE")
	for _, t := range c.Topics {
		upTo := human.When(!t.Newest.IsZero(), human.Time(t.Newest))
		extent := "-\t-"
		if t.Result == drill.Attachable {
			extent = fmt.Sprintf("%d\t%s", len(t.Partitions), human.Size(t.Bytes))
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n",
			t.Name, strings.ReplaceAll(string(t.Result), "_", " "), extent, cmp.Or(upTo, "-"), recordAge(t.Newest))
	}
	_ = table.Flush() // an error means that the output is closed
	for _, t := range c.Topics {
		printDifferences(w, t.Name, t.Partitions)
		for _, key := range t.ExceededRetention {
			fmt.Fprintf(w, "note: %s: records are past %s, so attach needs --topic-config %[2]s=-1 or --accept-retention\n", t.Name, key)
		}
		for _, text := range t.Problems {
			fmt.Fprintf(w, "failed: %s: %s\n", t.Name, text)
		}
	}
	for _, text := range c.Incomplete {
		fmt.Fprintln(w, "an attach would be incomplete: "+text)
	}
	if c.Error != "" {
		fmt.Fprintln(w, "not checked: "+c.Error)
	}
}
