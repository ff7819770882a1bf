package report

import (
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/tierfs/tierfs/internal/catalog/topicreport"
)

// CSVRows handles the control characters in names. Kafka's tool needs the exact name, so they are
// escaped only for a terminal. The tool splits the file into lines first, and would refuse all of it for
// a name with a line break.
func CSVRows(offsets []topicreport.GroupOffset, terminal bool) (rows []topicreport.GroupOffset, problems []string) {
	for _, o := range offsets {
		name := o.Group + o.Topic
		if strings.Contains(name, "\n") {
			problems = append(problems, fmt.Sprintf("group %q is left out, because Kafka's tool cannot read a line break; use --json and Kafka's Admin API", o.Group))
			continue
		}
		if terminal && Printable(name) != name {
			problems = append(problems, fmt.Sprintf("group %q is shown with escapes; redirect the output to a file for Kafka's tool", o.Group))
			o.Group, o.Topic = Printable(o.Group), Printable(o.Topic)
		}
		rows = append(rows, o)
	}
	return rows, slices.Compact(problems)
}

// ResetChanges prints how the offsets of a reset differ from the saved ones.
func ResetChanges(w io.Writer, saved *topicreport.Offsets) {
	printByGroup(w, "left out: group %q in %s, which Kafka no longer has\n", saved.LeftOut)
	printByGroup(w, "filled in: group %q had no offset in %s, and gets the log start\n", saved.FilledIn)

}

// printByGroup prints a line with the name and the partitions of each group of the sorted offsets.
func printByGroup(w io.Writer, format string, offsets []topicreport.GroupOffset) {
	var partitions []string
	for i, o := range offsets {
		partitions = append(partitions, fmt.Sprint(Printable(o.Topic), "-", o.Partition))
		if i+1 == len(offsets) || offsets[i+1].Group != o.Group {
			fmt.Fprintf(w, format, o.Group, strings.Join(partitions, ", "))
			partitions = nil
		}
	}
}

// OffsetsCSV prints the form with the group's name, which Kafka's tool reads for any number of groups.
func OffsetsCSV(w io.Writer, offsets []topicreport.GroupOffset) error {
	var rows [][]string
	for _, o := range offsets {
		rows = append(rows, []string{o.Group, o.Topic, fmt.Sprint(o.Partition), fmt.Sprint(o.Offset)})
	}
	return csv.NewWriter(w).WriteAll(rows)
}

// OffsetsTable prints the offsets of consumer groups with their lag.
func OffsetsTable(w io.Writer, offsets []topicreport.GroupOffset) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "GROUP\tTOPIC\tPARTITION\tOFFSET\tLAG")
	for _, o := range offsets {
		lag := "-"
		if o.Lag != nil {
			lag = fmt.Sprint(*o.Lag)
		}
		fmt.Fprintf(table, "%s\t%s\t%d\t%d\t%s\n", Printable(o.Group), Printable(o.Topic), o.Partition, o.Offset, lag)
	}
	return table.Flush()
}
