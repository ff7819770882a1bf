package clusterwatch

import (
	"fmt"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// compareEnds adds a change if partitions have lost most of their offsets from the end, as when a
// broker starts without the only replica. Such a partition is usually offline first, so the points
// carry its last known range on.
func (c *comparison) compareEnds(t clusterstate.Topic) {
	change := clusterstate.Change{Topic: t.Name, TopicID: t.ID, Seen: c.next.Ended, Truncated: true}
	previous, logs := c.previous.Logs[t.ID], c.next.Logs[t.ID]
	for i, l := range previous[:min(len(previous), len(logs))] {
		key := fmt.Sprint(t.ID, "-", i)
		old := clusterstate.DatedLog{Start: l.Start, End: l.End, Epoch: l.Epoch, Captured: c.previous.State.Captured, Ended: c.previous.Ended}
		if l.End == clusterstate.UnknownEnd {
			old = c.previous.LastKnown[key]
		}

		had, lost := old.End-old.Start, old.End-max(old.Start, logs[i].End)
		change.Had += had
		switch {
		case had == 0:
		case logs[i].End == clusterstate.UnknownEnd:
			c.next.LastKnown[key] = old
		case lost > had/2 && logs[i].Epoch >= old.Epoch: // a former leader may report an outdated end
			if change.Lost == 0 || old.Ended.Before(change.Before) {
				change.Before = old.Ended
				change.Read = old.Captured
			}
			change.Lost += lost
			change.Witness = int32(i)
		}
	}
	if change.Lost > 0 {
		c.next.Changes = append(c.next.Changes, change)
	}
}
