package realign

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/human"
)

// adviseLeader returns [Diverged.LeaderDiffers]. replaced has the manifest of each broker in d.Replace.
func adviseLeader(d *Diverged, replaced []*bucket.Manifest) string {
	best, most := d.Leader, len(d.Replicas)-len(d.Replace)
	for i, candidate := range replaced {
		differs := func(other *bucket.Manifest) bool { return len(divergedSegments(candidate, other)) > 0 }
		agreeing := len(slices.DeleteFunc(slices.Clone(replaced), differs))
		if agreeing > most {
			best, most = d.Replace[i], agreeing
		}
	}
	if best == d.Leader {
		return ""
	}

	commands := fmt.Sprintf("`kafka-leader-election.sh --bootstrap-server HOST:PORT --election-type preferred --topic %s --partition %d`",
		human.ShellQuote(d.Topic), d.Partition)
	if best != d.Replicas[0] { // Kafka elects only the first replica
		order := strings.ReplaceAll(fmt.Sprint(slices.Insert(without(d.Replicas, best), 0, best)), " ", ",")
		plan := fmt.Sprintf(`{"version":1,"partitions":[{"topic":%q,"partition":%d,"replicas":%s}]}`, d.Topic, d.Partition, order)
		reorder := fmt.Sprintf(`plan=$(mktemp) && echo %s > "$plan" && kafka-reassign-partitions.sh --bootstrap-server HOST:PORT `+
			`--reassignment-json-file "$plan" --execute`, human.ShellQuote(plan))
		commands = "`" + reorder + "`, and then " + commands
	}
	return fmt.Sprintf("its leader, broker %d, differs from %d followers that agree; to keep their segments, make broker %d the leader first: %s",
		d.Leader, most, best, commands)
}
