package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// checkCluster rejects the arguments and flags that do not go with --cluster.
func (r *gcRequest) checkCluster(args []string) error {
	switch {
	case r.Cluster == "":
		return errors.New("--cluster ID is missing or empty; `tierfs status --from STORE` shows the cluster ids")
	case len(args) > 0 || r.Earlier:
		return errors.New("--cluster selects all volumes of a cluster, and cannot be used with VOLUME or --earlier")
	case r.gone != "":
		return errors.New("--volume-is-gone confirms only one volume; with --cluster, use --cluster-is-gone")
	case r.clusterGone != "" && r.clusterGone != r.Cluster:
		return fmt.Errorf("--cluster-is-gone names %s, but the cluster is %s; if that cluster is permanently gone, use --cluster-is-gone %[2]s", r.clusterGone, r.Cluster)
	}
	return nil
}

// printGCVolumes lists the volumes of a cluster's plan, and those that it leaves out.
func printGCVolumes(w io.Writer, plan *gc.Plan) {
	for _, v := range plan.Volumes {
		fmt.Fprintf(w, "  %s, node %s: last written %s; %s%s\n", v.Name, printable(orElse(v.Node, "unknown")), ago(v.Seen), v.State,
			when(v.Earlier, "; includes the objects of an earlier disk with this name"))
	}
	for _, v := range plan.Reformatted {
		fmt.Fprintf(w, "  %s: stays, because it belongs to cluster %s now; gc deletes its backup of this cluster%s\n", v.Name, printable(v.Cluster),
			when(!v.Until.IsZero(), ", and its mount deletes the segments after "+human.Time(v.Until)))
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
		topics[printable(orElse(catalog.TopicOf(p.Name), p.Name)+topicIDSuffix(p.TopicID))]++
	}
	fmt.Fprintln(w, heading)
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		fmt.Fprintf(w, "  %s: %s\n", topic, quantity(topics[topic], "partition"))
	}
}
