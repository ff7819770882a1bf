package clusterwatch

import (
	"context"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// addLosses adds the partitions that have lost most of their records, unless that is ordinary
// retention. t is the topic at the previous point: a setting may just have been corrected.
func (c *comparison) addLosses(ctx context.Context, change *clusterstate.Change, t clusterstate.Topic) {
	if clusterstate.IsRepartition(t.Name) {
		return
	}
	tightened := change.HasCause()
	lostBelow := map[int32]int64{} // by partition number
	old, logs := c.previous.Logs[t.ID], c.next.Logs[t.ID]
	for i := range min(len(old), len(logs)) {
		end := old[i].End
		if end == clusterstate.UnknownEnd && old[i].Start > 0 { // a start of 0 may never have been read
			end = logs[i].End
		}
		had, lost := end-old[i].Start, logs[i].Start-old[i].Start
		switch {
		case had <= 0 || lost <= had/2:
			continue
		case tightened:
		case c.followsCause(ctx, t, i):
			change.Cause = c.causes[t.ID].Cause
		case !c.exceedsSize(ctx, t, i) || !c.exceedsAge(ctx, t, i):
			continue
		}
		change.Lost += lost
		change.Witness = int32(i)
		change.Refilled = end + had/2
		lostBelow[int32(i)] = logs[i].Start
	}

	change.Unread = len(lostBelow) > 0 && !wereRead(c.current.TopicGroups(t.ID), lostBelow)
}

// wereRead reports whether each of some partitions has a group, and all its groups have reached an offset. A point
// reads the log start offsets before those of the groups, so a purge that follows a commit always passes.
func wereRead(groups []clusterstate.Group, offsets map[int32]int64) bool {
	read := map[int32]bool{}
	for _, g := range groups {
		for _, o := range g.Offsets {
			wanted, ok := offsets[o.Partition]
			if !ok {
				continue
			}
			if o.Offset < wanted {
				return false
			}
			read[o.Partition] = true
		}
	}
	return len(read) == len(offsets)
}

// followsCause reports whether a partition has lost records that it had when its current retention was
// tightened. That can take hours, because Kafka keeps an active segment while it gets new records.
func (c *comparison) followsCause(ctx context.Context, t clusterstate.Topic, number int) bool {
	earlier, ok := c.causes[t.ID]
	if !ok || t.Effective[earlier.Cause.Name] != earlier.Cause.New {
		return false
	}
	end, known := c.endAt(ctx, earlier.Before, t.ID, number)
	return !known || c.previous.Logs[t.ID][number].Start < end
}

// sizeMargin is the factor by which a partition's new records may be larger than its old ones.
const sizeMargin = 8

// exceedsSize reports whether a partition has lost records that retention.bytes would have kept.
// Retention by size leaves at least that many bytes.
func (c *comparison) exceedsSize(ctx context.Context, t clusterstate.Topic, number int) bool {
	l := c.next.Logs[t.ID][number]
	limit, remains := float64(t.Retention().Bytes), float64(l.End-l.Start)
	if limit < 0 || remains*float64(max(t.Number("max.message.bytes"), 1<<20)) < limit { // no offset takes more than a batch
		return true
	}
	// The offsets that had passed an earlier check of the retention took at most one segment more.
	end, _ := c.endAt(ctx, c.previous.Ended.Add(-mergeWindow), t.ID, number)
	checked := float64(end - c.previous.Logs[t.ID][number].Start)
	return sizeMargin*remains*(limit+float64(t.Number("segment.bytes"))) < checked*limit
}

// exceedsAge reports whether a partition has lost records that retention.ms would have kept.
func (c *comparison) exceedsAge(ctx context.Context, t clusterstate.Topic, number int) bool {
	age := t.Retention().Age
	if age < 0 {
		return true
	}
	// A record's timestamp is somewhat earlier than its append, so a tenth of the age is a margin.
	end, known := c.endAt(ctx, c.next.Ended.Add(age/10-age), t.ID, number)
	return known && end < c.next.Logs[t.ID][number].Start
}
