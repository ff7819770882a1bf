package attach

import (
	"strconv"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// groupPartition identifies a group's offset in the source cluster.
type groupPartition struct {
	group, topicID string
	number         int32
}

// pointOffsets gives the groups the offsets of a recovery point.
type pointOffsets struct {
	*generator
	captured  time.Time
	logs      map[string][]clusterstate.Log
	offsets   map[groupPartition]clusterstate.Offset
	movedBack []string // the groups that were moved back after the point
}

// offsetsOf returns nil if p is nil.
func (g *generator) offsetsOf(p *clusterstate.Point) *pointOffsets {
	if p == nil {
		return nil
	}
	offsets := map[groupPartition]clusterstate.Offset{}
	for _, group := range p.State.AllGroups() {
		for _, o := range group.Offsets {
			if o.Offset >= 0 {
				offsets[groupPartition{group.Name, o.TopicID, o.Partition}] = o
			}
		}
	}
	return &pointOffsets{generator: g, captured: p.State.Captured, logs: p.Logs, offsets: offsets}
}

// resume returns where a group resumes in a partition in which it has the saved offset.
func (p *pointOffsets) resume(group string, saved clusterstate.Offset, d *draft) clusterstate.Offset {
	o, found := p.offsets[groupPartition{group, saved.TopicID, saved.Partition}]
	if !found {
		// Without an offset, the consumer's auto.offset.reset could take it to the end of the log.
		o = clusterstate.Offset{TopicID: saved.TopicID, Partition: saved.Partition, Offset: d.Partitions[saved.Partition].Start}
		if isRepartition(d.SourceName, group) { // its beginning has been purged since
			o.Offset = 0
			if logs := p.logs[saved.TopicID]; int(saved.Partition) < len(logs) {
				o.Offset = logs[saved.Partition].Start
			}
		}
	}
	if found && saved.Offset < o.Offset && p.state.Captured.After(p.captured) {
		p.movedBack = append(p.movedBack, strconv.Quote(group))
	}
	if saved.Offset <= o.Offset {
		return saved
	}
	if !found {
		p.remark(d.Name, "group %q had no offset in a partition at the recovery point, and starts at the beginning of that log", group)
	}
	return o
}

// noteMovedBack notes the groups that may have advanced again after they were moved back. The point
// does not cover the results of that work.
func (p *pointOffsets) noteMovedBack() {
	if len(p.movedBack) > 0 {
		p.noteOffsets("groups that were moved back after the recovery point get their last saved offsets, and may skip records "+
			"unless they are moved back again: %s", listSome(distinct(p.movedBack), ", "))
	}
}

// Skip is a range of offsets that a group should process next, and that the attached log lacks. The
// group may have processed them after the recovery point, and those results may be lost.
type Skip struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"` // the group's offset at the recovery point, or its saved one
	To        int64  `json:"to"`   // its offset in the target cluster
}

// Skips returns the group offsets that a plan moves forward.
func Skips(plan *attachplan.Plan) (skips []Skip) {
	for _, g := range plan.Groups {
		for _, o := range g.Offsets {
			if o.Saved < o.Offset {
				skips = append(skips, Skip{g.Name, o.Topic, o.Partition, o.Saved, o.Offset})
			}
		}
	}
	return skips
}

// PointNotes says what an operator must know about where a plan lets the applications resume.
func PointNotes(plan *attachplan.Plan) (notes []string) {
	if len(plan.Groups) > 0 && plan.RecoveryPoint.Captured.IsZero() {
		notes = append(notes, "no recovery point is complete, so the groups get their last saved offsets, and a pipeline may skip records; "+
			"move its group back before it starts")
	}
	return append(notes, offsetNotes(plan)...)
}

// offsetNotes returns the notes about a plan's recovery point and group offsets.
func offsetNotes(plan *attachplan.Plan) (notes []string) {
	if point := plan.RecoveryPoint; point.HeldBackBy != "" {
		notes = append(notes, point.HeldBackBy+" holds the recovery point back: "+point.Reason)
	}
	return append(notes, plan.OffsetNotes...)
}
