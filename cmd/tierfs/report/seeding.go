package report

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// shownCopies is how many copied replicas the status names. The JSON status and the log have more.
const shownCopies = 5

// seeding prints the rows about new replicas, if there were any.
func (t statusTable) seeding(s *status.Seeding) {
	if s == nil || (s.Seeded == 0 && len(s.Copied) == 0) {
		return
	}
	var copied int64
	var reasons []string
	for _, reason := range slices.Sorted(maps.Keys(s.Copied)) {
		copied += s.Copied[reason]
		reasons = append(reasons, fmt.Sprintf("%s: %d", reason, s.Copied[reason]))
	}
	t.row("new replicas", "%d seeded, %d copied by Kafka%s", s.Seeded, copied, human.When(copied > 0, " ("+strings.Join(reasons, ", ")+")"))
	for _, c := range s.Copies[max(0, len(s.Copies)-shownCopies):] {
		t.row("copied replica", "%s: %s", c.Partition, Printable(c.Detail))
	}
}

// Seeded prints the outcome for each partition. It returns an error if any partition was
// refused.
func Seeded(w io.Writer, result admin.SeedResult, dryRun bool) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "PARTITION\tSEGMENTS\tSIZE\tTHE BROKER COPIES FROM OFFSET\tSOURCE VOLUMES")
	refused := 0
	for _, one := range result.Partitions {
		if one.Refused != "" {
			refused++
			continue
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%d\t%s\n",
			one.Partition, one.Segments, human.Size(one.Bytes), one.Next, one.Volume)
	}
	if refused < len(result.Partitions) {
		if err := table.Flush(); err != nil {
			return err
		}
	}
	for _, one := range result.Partitions {
		for note := range strings.Lines(one.Notes) {
			fmt.Fprintf(w, "note: %s: %s", one.Partition, note)
		}
		if one.Refused != "" {
			fmt.Fprintf(w, "not seeded: %s: %s\n", one.Partition, one.Refused)
		}
	}
	if len(result.Present) > 0 {
		fmt.Fprintln(w, "already on the broker: "+strings.Join(result.Present, ", "))
	}
	switch seeded := int64(len(result.Partitions) - refused); {
	case seeded == 0:
	case dryRun:
		fmt.Fprintf(w, "dry run: would seed %s\n", human.Quantity(seeded, "partition"))
	default:
		fmt.Fprintf(w, "seeded %s\n", human.Quantity(seeded, "partition"))
		fmt.Fprintln(w, "next: run `kafka-reassign-partitions.sh --bootstrap-server HOST:PORT --execute --reassignment-json-file FILE` with the plan; "+
			"if the broker restarts before that, the seeded partitions are removed")
	}
	if refused > 0 {
		return fmt.Errorf("%d of %s cannot be seeded", refused, human.Quantity(int64(len(result.Partitions)), "partition"))
	}
	return nil
}
