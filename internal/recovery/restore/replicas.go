package restore

import (
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
)

// noteOnlyReplicas adds a note on the partitions of which the broker must not become leader again.
// Only the cluster knows which partitions those are.
func (r *run) noteOnlyReplicas() {
	if r.As != "" { // a clone never becomes leader
		return
	}
	own := slices.Concat(slices.Collect(maps.Keys(r.journal.Planned)), r.journal.Stopped)
	node := kafka.ParseDescription(r.journal.Broker)["node.id"]
	own = slices.DeleteFunc(own, func(at string) bool { return node == "" || r.OnlyInSync[at] != node })
	slices.Sort(own)
	const (
		harm = "it would become leader with a shorter log, and the followers would truncate their extra records"
		fix  = "Before the broker starts, elect another leader with `kafka-leader-election.sh --bootstrap-server HOST:PORT " +
			"--election-type unclean"
	)
	if len(own) > 0 {
		topic := catalog.TopicOf(own[0])
		r.note("this broker was the only in-sync replica of %s: %s. %s --topic %s --partition %s`, and likewise for any others",
			strings.Join(own, ", "), harm, fix, topic, strings.TrimPrefix(own[0], topic+"-"))
		return
	}
	r.note("if this broker was the only in-sync replica of a replicated partition, %s. "+
		"`kafka-topics.sh --bootstrap-server HOST:PORT --describe --unavailable-partitions` lists such partitions. "+
		"%s --topic TOPIC --partition N`", harm, fix)
}
