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

	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// GCWaiting explains the waits before the deletion of shared uploads.
func GCWaiting(w io.Writer, uploads int, until time.Time) {
	what := human.Quantity(int64(uploads), "shared segment")
	if uploads == 0 {
		what = "the remains of some shared segments"
	}
	fmt.Fprintf(w, "No other volume references %s. Another volume may be about to add a reference, so "+
		"gc waits twice for %.0f minutes, until about %s.\nInterrupting gc does not "+
		"undo the deletion: the segments stay pending deletion, and the same command finishes it.\n",
		what, share.DefaultWait.Minutes(), human.Time(until))
}

// maxForeignKeys is how many keys of foreign objects a plan shows.
const maxForeignKeys = 5

// GCPlan prints what `tierfs gc` would delete, and what it would keep.
func GCPlan(w io.Writer, plan *gc.Plan) {
	fmt.Fprintf(w, "%s; %s\n", plan.Summary(), plan.State)
	printGCVolumes(w, plan)
	printLost(w, plan)
	for _, name := range slices.Sorted(maps.Keys(plan.Kept)) {
		fmt.Fprintf(w, "kept: %s that volume %s needs\n", human.Quantity(int64(plan.Kept[name]), "segment"), name)
	}
	if len(plan.KeptTails) > 0 {
		fmt.Fprintln(w, "kept: the backup, because it has the only copy of these records of other volumes' partitions:")
	}
	for _, r := range plan.KeptTails {
		fmt.Fprintf(w, "  %s%s, needed by volume %s\n", r.Range, topicIDSuffix(r.TopicID), r.Replica.Name)
	}
	if n := len(plan.Foreign); n > 0 {
		fmt.Fprintf(w, "ignored: %s that tierfs did not write for this installation, such as:\n", human.Quantity(int64(n), "object"))
		for _, key := range plan.Foreign[:min(n, maxForeignKeys)] {
			fmt.Fprintf(w, "  %q\n", key)
		}
	}
}

// printLost prints the records that the deletion takes from the logs, and then those that it takes
// only from the history.
func printLost(w io.Writer, plan *gc.Plan) {
	current := slices.DeleteFunc(slices.Clone(plan.Lost), func(r catalog.Range) bool { return r.Removed })
	removed := slices.DeleteFunc(slices.Clone(plan.Lost), func(r catalog.Range) bool { return !r.Removed })
	switch {
	case len(current) == 0:
		fmt.Fprintln(w, "deleting these objects removes no record from any partition's log in the store")
	case plan.Cluster != "":
		printLostTopics(w, current, plan)
	default:
		fmt.Fprintln(w, "the store has these records only in objects of this volume:")
		for _, r := range current {
			fmt.Fprintf(w, "  %s%s%s\n", r, topicIDSuffix(r.TopicID), human.When(plan.DeletedTopics[r.TopicID], ", of a deleted topic"))
		}
	}
	printByTopic(w, "history: Kafka has already removed older records of these topics, and gc deletes what could undo that:", partitionsOf(removed))
}

// topicIDSuffix tells apart the topics that have had the same name.
func topicIDSuffix(id string) string {
	if id == "" {
		return ""
	}
	return " (topic id " + id + ")"
}

// printGCVolumes lists the volumes of a cluster's plan, and those that it leaves out.
func printGCVolumes(w io.Writer, plan *gc.Plan) {
	for _, v := range plan.Volumes {
		fmt.Fprintf(w, "  %s, node %s: last written %s; %s%s\n", v.Name, Printable(cmp.Or(v.Node, "unknown")), ago(v.Seen), v.State,
			human.When(v.Earlier, "; includes the objects of an earlier disk with this name"))
	}
	for _, v := range plan.Reformatted {
		fmt.Fprintf(w, "  %s: stays, because it belongs to cluster %s now; gc deletes its backup of this cluster%s\n", v.Name, Printable(v.Cluster),
			human.When(!v.Until.IsZero(), ", and its mount deletes the segments after "+human.Time(v.Until)))
	}
	if len(plan.Clones) > 0 {
		fmt.Fprintf(w, "not deleted: the cluster's clones and forked disks, which you can remove by name: %s\n", strings.Join(plan.Clones, ", "))
	}
	if len(plan.Unidentified) > 0 {
		fmt.Fprintf(w, "not deleted: the volumes without a cluster id, which you can remove by name: %s\n", strings.Join(plan.Unidentified, ", "))
	}
	if len(plan.Reused) > 0 {
		fmt.Fprintf(w, "not deleted: the objects of earlier disks with these names, which --earlier selects: %s\n", strings.Join(plan.Reused, ", "))
	}
}

// printLostTopics separates the topics that another cluster has attached from the others.
func printLostTopics(w io.Writer, lost []catalog.Range, plan *gc.Plan) {
	kept := partitionsOf(lost)
	partly, deleted, unattached := map[gc.Partition]bool{}, map[gc.Partition]bool{}, map[gc.Partition]bool{}
	for _, r := range lost {
		p := gc.Partition{Name: r.Partition, TopicID: r.TopicID}
		switch end, attached := plan.Attached[p]; {
		case attached && r.To < end:
			continue
		case attached:
			partly[p] = true
		case plan.DeletedTopics[p.TopicID]:
			deleted[p] = true
		default:
			unattached[p] = true
		}
		delete(kept, p)
	}
	printByTopic(w, "attached: another cluster has these topics up to their last records:", kept)
	printByTopic(w, "PARTLY ATTACHED: these topics have later records than another cluster is known to have attached, and gc deletes those:", partly)
	printByTopic(w, "NOT ATTACHED, unless into another bucket, or over a week ago without a shared segment: gc deletes the records of these topics:", unattached)
	printByTopic(w, "DELETED by this cluster: unless you have recovered these topics, which gave them new ids, gc deletes their last copy:", deleted)
}

func partitionsOf(ranges []catalog.Range) map[gc.Partition]bool {
	partitions := map[gc.Partition]bool{}
	for _, r := range ranges {
		partitions[gc.Partition{Name: r.Partition, TopicID: r.TopicID}] = true
	}
	return partitions
}

// printByTopic prints a line for each topic, because a cluster may have thousands of partitions. It
// prints nothing if there are none.
func printByTopic(w io.Writer, heading string, partitions map[gc.Partition]bool) {
	if len(partitions) == 0 {
		return
	}
	topics := map[string]int{}
	for p := range partitions {
		topics[Printable(cmp.Or(catalog.TopicOf(p.Name), p.Name)+topicIDSuffix(p.TopicID))]++
	}
	fmt.Fprintln(w, heading)
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		fmt.Fprintf(w, "  %s: %s\n", topic, quantity(topics[topic], "partition"))
	}
}

// GCList prints the volumes of a store with their state.
func GCList(w io.Writer, location string, volumes []gc.Volume, advice human.Advice) error {
	fmt.Fprintf(w, "store: %s\n", location)
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "VOLUME\tNODE\tLAST SEEN\tSEGMENTS\tSIZE\tSTATE\tPINS\tCLONE")
	for _, v := range volumes {
		pins, clone := human.Size(v.Pinned), "no"
		if v.State == gc.InUse {
			pins = "-"
		}
		if v.Clone {
			clone = "yes"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%s\t%s\t%s\t%s\n", v.Name, cmp.Or(v.Node, "-"), ago(v.Seen), v.Segments, human.Size(v.Bytes), v.State, pins, clone)
	}
	err := table.Flush()
	for _, v := range volumes {
		if v.Earlier {
			command := advice.Complete("`tierfs gc --from STORE --earlier " + v.Name + "`")
			fmt.Fprintf(w, "An earlier disk has left objects under the name %s, and pins %s: %s shows them.\n", v.Name, human.Size(v.PinnedEarlier), command)
		}
	}
	return err
}
