package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/human"
)

// maxTopicFindings is how many findings of one topic the table's footer shows.
const maxTopicFindings = 5

func printTopicTable(w io.Writer, topics []topicreport.Topic) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "CLUSTER\tTOPIC\tID\tPARTITIONS\tOFFSETS\tSIZE\tSTORED\tCOST\tOLDEST\tNEWEST\tAGE\tSTATE")
	for _, t := range topics {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", Printable(cmp.Or(t.Cluster, "-")), Printable(t.Name), Printable(cmp.Or(t.ID, "-")), storedPartitions(t),
			t.Offsets, human.Size(t.Bytes), human.Size(t.StoredBytes), monthlyCost(t), human.Minute(t.Oldest), human.Minute(t.Newest), recordAge(t.Newest), storedTopicState(t))
	}
	return table.Flush()
}

// Topics prints the table of `tierfs topics`, and then the findings.
func Topics(w io.Writer, location string, r *topicreport.Report) error {
	if len(r.Topics) > 0 {
		fmt.Fprintf(w, "store: %s\n", location)
		printTable := printTopicTable
		if r.Topics[0].History != nil {
			printTable = printTopicHistory
		}
		if err := printTable(w, r.Topics); err != nil {
			return err
		}
	}
	for _, f := range r.Findings {
		fmt.Fprintln(w, f)
	}
	for _, t := range r.Topics {
		findings := t.AllFindings()
		slices.SortStableFunc(findings, func(a, b catalog.Finding) int {
			return cmp.Compare(b.Kind.Severity(), a.Kind.Severity())
		})
		for _, f := range findings[:min(len(findings), maxTopicFindings)] {
			which := human.When(!t.Deleted.IsZero() || t.Clone != "", " (topic id "+t.ID+")")
			if t.Volume != "" {
				which = " (volume " + t.Volume + ")"
			}
			fmt.Fprintf(w, "%s%s\n", f, which)
		}
		if more := len(findings) - maxTopicFindings; more > 0 {
			fmt.Fprintf(w, "%s: %d more, which --json shows\n", t.Name, more)
		}
	}
	return nil
}

func storedPartitions(t topicreport.Topic) string {
	if len(t.Missing) > 0 {
		return fmt.Sprintf("%d of %d", len(t.Partitions), t.PartitionCount)
	}
	return strconv.Itoa(len(t.Partitions))
}

func monthlyCost(t topicreport.Topic) string {
	if t.MonthlyCost == nil {
		return "-"
	}
	return Printable(strings.TrimSpace(fmt.Sprintf("%.2f %s", *t.MonthlyCost, t.Currency)))
}

func storedTopicState(t topicreport.Topic) string {
	exists := t.Deleted.IsZero() && t.KeptUntil.IsZero()
	switch {
	case t.Gone:
		return "gone, but may not be erased"
	case t.Clone != "":
		return "in the clone " + t.Clone
	case t.Volume != "":
		return "in the volume " + t.Volume
	case exists && t.Untiered:
		return "not tiered, or new"
	case exists && !t.BackedUp:
		return "not backed up"
	case exists:
		return "-"
	case t.Deleted.IsZero():
		return "files removed on all disks, kept until " + human.Minute(t.KeptUntil)
	case t.KeptUntil.IsZero():
		return "deleted"
	}
	return "deleted " + human.Minute(t.Deleted) + ", kept until " + human.Minute(t.KeptUntil)
}

func recordAge(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return strings.TrimSpace(humanize.RelTime(t, time.Now(), "", "ahead"))
}
