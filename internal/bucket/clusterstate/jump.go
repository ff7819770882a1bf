package clusterstate

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/tierfs/tierfs/internal/human"
)

// Jump says that Kafka has removed records of a topic that a group had not committed at the point
// before. The group may have processed some of them between the two points. Its auto.offset.reset has
// taken it past the others, or will.
type Jump struct {
	Group   string       `json:"group"`
	TopicID string       `json:"-"`
	Offsets []JumpOffset `json:"offsets"`
}

// JumpOffset is where a group was before its first jump in a partition.
type JumpOffset struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	Removed   int64 `json:"removed"` // the offsets from there to the log start after that jump
}

// Kept says which records of a topic a group could return to.
type Kept struct {
	Starts  map[int32]int64 // the first offset, by partition
	Existed time.Time       // see [Interval.MayHave]
}

// cursor identifies the offset of a group in a partition.
type cursor struct {
	group, topicID string
	partition      int32
}

// wholeTopic returns the key that shows that the group has an offset in any partition of the topic.
func (c cursor) wholeTopic() cursor { return cursor{c.group, c.topicID, -1} }

// jumpSearch is the state of one call of [Timeline.Jumps].
type jumpSearch struct {
	kept  map[string]Kept
	found map[cursor]JumpOffset
}

// Jumps finds those of a state's groups that may have skipped kept records. kept has the topics by id.
// The search assumes that offsets rise, so it can miss a jump that follows a reset to an earlier offset.
// It also misses one that is committed between a point's reads of the log starts and of the offsets.
func (t Timeline) Jumps(ctx context.Context, groups []Group, kept map[string]Kept) (jumps []Jump, _ error) {
	var cursors []cursor
	for _, g := range groups {
		for _, o := range g.Offsets {
			if _, ok := kept[o.TopicID].Starts[o.Partition]; ok {
				cursors = append(cursors, cursor{g.Name, o.TopicID, o.Partition})
			}
		}
	}
	s := jumpSearch{kept: kept, found: map[cursor]JumpOffset{}}
	if err := Search(ctx, t, cursors, s.visit); err != nil {
		return nil, err
	}
	var previous cursor
	for _, c := range cursors {
		offset, found := s.found[c]
		if !found {
			continue
		}
		if c.group != previous.group || c.topicID != previous.topicID || jumps == nil {
			jumps = append(jumps, Jump{Group: c.group, TopicID: c.topicID})
		}
		last := &jumps[len(jumps)-1]
		last.Offsets = append(last.Offsets, offset)
		previous = c
	}
	return jumps, nil
}

func (s jumpSearch) visit(in Interval, cursors []cursor) (suspects []cursor) {
	before, after := s.offsetsAt(in.From), s.offsetsAt(in.To)
	for _, c := range cursors {
		if _, found := s.found[c]; found {
			continue
		}
		kept := s.kept[c.topicID]
		log, exists := in.To.Log(c.topicID, c.partition)
		if !exists && in.MayHave(c.topicID, kept.Existed) {
			suspects = append(suspects, c)
		}
		offset, known := before[c]
		later, knownLater := after[c]
		if _, reads := before[c.wholeTopic()]; reads && !known { // it has yet to commit in this partition
			old, _ := in.From.Log(c.topicID, c.partition)
			offset, known = old.Start, true
		}
		_, readsLater := after[c.wholeTopic()]
		if in.Adjacent && knownLater && later < log.Start {
			offset, known = later, true
		}
		offset = max(offset, kept.Starts[c.partition])
		switch {
		case offset >= log.Start:
		case in.Adjacent && known:
			s.found[c] = JumpOffset{Partition: c.partition, Offset: offset, Removed: log.Start - offset}
		case known || readsLater:
			suspects = append(suspects, c)
		}
	}
	return suspects
}

func (s jumpSearch) offsetsAt(p *Point) map[cursor]int64 {
	offsets := map[cursor]int64{}
	for _, g := range p.State.Groups {
		for _, o := range g.Offsets {
			if _, wanted := s.kept[o.TopicID]; wanted && o.Offset >= 0 {
				c := cursor{g.Name, o.TopicID, o.Partition}
				offsets[c] = o.Offset
				offsets[c.wholeTopic()] = 0
			}
		}
	}
	return offsets
}

// Describe returns a sentence about the jump in a topic of the given name.
func (j Jump) Describe(topic string) string {
	var removed int64
	for _, o := range j.Offsets {
		removed += o.Removed
	}
	return fmt.Sprintf("group %q may have skipped records of %s: Kafka removed %s that it had not committed at the recovery point before",
		j.Group, topic, human.Quantity(removed, "offset"))
}

// MoveBack returns the shell command that returns a stopped group to its offsets before a jump, in a
// topic of the given name. It returns a comment if the group's name cannot be printed.
func (j Jump) MoveBack(a human.Advice, topic string) string {
	var rows []string
	for _, o := range j.Offsets {
		rows = append(rows, human.ShellQuote(fmt.Sprintf("%s,%d,%d", topic, o.Partition, o.Offset)))
	}
	if strings.ContainsFunc(j.Group, unicode.IsControl) {
		return "# use Kafka's Admin API, because the group's name has control characters: " + strings.Join(rows, " ")
	}
	// Kafka's tool finds no rows in a pipe, so they go through a file.
	return fmt.Sprintf(`csv=$(mktemp) && printf '%%s\n' %s > "$csv" && kafka-consumer-groups.sh %s --group %s --reset-offsets --from-file "$csv" --execute`,
		strings.Join(rows, " "), a.Brokers(), human.ShellQuote(j.Group))
}
