package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// Partitions prints the table of `tierfs ls` for a directory of partitions.
func Partitions(w io.Writer, list []admin.TopicPartition) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "PARTITION\tTOPIC\tSEGMENTS\tLOCAL\tREMOTE\tUPLOAD LAG")
	var segments, local, remote int64
	for _, t := range list {
		size := t.LocalLogBytes
		fmt.Fprintf(table, "%s\t%s\t%d\t%s\t%s\t%s\n", Printable(t.Path), Printable(t.Topic), t.Segments, human.Size(size), human.Size(t.RemoteBytes), human.Size(t.LagBytes))
		segments += t.Segments
		local += size
		remote += t.RemoteBytes
	}
	fmt.Fprintf(table, "\n%s, %s, %s\n%s", human.Quantity(int64(len(list)), "partition"),
		human.Quantity(segments, "segment"), logSize(local, remote), sizeLegend)
	return table.Flush()
}

// Segments lists the segments of a partition with their offsets, sizes and states, and how
// long each stays local.
func Segments(w io.Writer, list []admin.Segment) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	unverified := slices.ContainsFunc(list, func(s admin.Segment) bool { return s.Anomaly != "" })
	compressed := slices.ContainsFunc(list, func(s admin.Segment) bool { return s.Stored > 0 && s.Stored < s.Size })
	fmt.Fprintln(table, "BASE OFFSET\tLAST OFFSET\tSIZE\t"+human.When(compressed, "STORED\t")+"LOCAL\tSTATE\tFIRST RECORD\tLAST RECORD\tLOCAL UNTIL\tLOCAL BECAUSE"+human.When(unverified, "\tUNVERIFIED BECAUSE"))
	for _, s := range list {
		end, stored := "-", "-"
		if s.Stored > 0 {
			stored = human.Size(s.Stored)
		}
		if s.End != nil {
			end = strconv.FormatUint(*s.End, 10)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s%s\t%s\t%s\t%s\t%s\t%s%s\n", s.Stem, end, human.Size(s.Size), human.When(compressed, stored+"\t"), human.Size(s.Allocated), s.State,
			human.Minute(s.First), human.Minute(s.Last), human.Minute(s.Until),
			health.ReasonLabel(cmp.Or(s.Why, s.Kept)), human.When(unverified, "\t"+s.Anomaly))
	}
	return table.Flush()
}

// sizeLegend explains the columns that the tables of topics and of partitions have in common.
const sizeLegend = `
The figures cover the replicas in this log directory, not the whole cluster.
LOCAL: on this disk, uploaded or not. REMOTE: evicted, and only in the store.
UPLOAD LAG: sealed segments that are not uploaded yet.
`

// printTopics prints a line for each topic. It has the size of the objects if any are compressed.
func printTopics(w io.Writer, topics []status.Topic, compressed bool) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "\nTOPIC\tPARTITIONS\tSEGMENTS\tLOCAL\tREMOTE\t"+human.When(compressed, "STORED\t")+"UPLOAD LAG\tCACHED\tOLDEST LOCAL RECORD\tLOCAL RETENTION\tNOT TIERED BECAUSE")
	for _, t := range topics {
		var segments int64
		for _, n := range t.Segments {
			segments += n
		}
		fmt.Fprintf(table, "%s\t%d\t%d\t%s\t%s\t%s%s\t%s\t%s\t%s\t%s\n", Printable(t.Name), t.Partitions, segments,
			human.Size(t.LocalLogBytes), human.Size(t.RemoteBytes), human.When(compressed, human.Size(t.StoredBytes)+"\t"),
			human.Size(t.LagBytes), human.Size(t.CachedBytes), human.Minute(t.OldestLocal), cmp.Or(t.Rule, "-"), health.ReasonLabel(t.Why))
	}
	fmt.Fprintln(table, sizeLegend+"CACHED: the part of REMOTE that is in the chunk cache."+
		human.When(compressed, "\nSTORED: the objects of all uploaded and remote segments, after compression."))
	return table.Flush()
}
