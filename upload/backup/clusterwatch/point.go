package clusterwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// A recovery point is read in this order:
//
//  1. The log start offsets. Whatever a consumer has purged before them, it has committed before
//     step 2.
//  2. The group offsets, with the rest of the state.
//  3. The topics again, and their high watermarks, twice. All that a consumer had produced with acks=all
//     before its commit is below the first, but the markers of its transaction may not be. A transaction
//     with a marker below the first has all its records below the second.
//  4. The last stable offsets, until each has reached its second watermark. Those markers are then written.
//  5. The high watermarks twice again, for the same reason. The second are the point's ends. A progress
//     topic ends at the first of step 3.
//
// A long transaction must not hold back the records of other topics. While one delays step 4, each round
// therefore still writes a point, but with the group offsets and the watermarks of the last draft that has
// passed that step. Without such a draft, the ends of the partitions with open transactions are unknown.

// partition names a partition in requests.
type partition struct {
	topic  string
	number int32
}

func (p partition) String() string { return fmt.Sprint(p.topic, "-", p.number) }

// position is an offset that a partition's leader has reported.
type position struct {
	offset int64
	epoch  int32
	err    error
}

// offsetKind is the timestamp and the isolation level with which ListOffsets returns an offset.
type offsetKind struct {
	timestamp int64
	isolation int8
}

var (
	logStart      = offsetKind{timestamp: -2}
	highWatermark = offsetKind{timestamp: -1}
	lastStable    = offsetKind{timestamp: -1, isolation: 1}
)

// listOffsets returns a position for each of the partitions, which must be sorted by topic.
func (c *capture) listOffsets(ctx context.Context, kind offsetKind, partitions []partition) map[partition]position {
	if len(partitions) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	positions := make(map[partition]position, len(partitions))
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = kind.isolation
	for i, p := range partitions {
		if i == 0 || p.topic != partitions[i-1].topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.topic})
		}
		one := kmsg.NewListOffsetsRequestTopicPartition()
		one.Partition = p.number
		one.Timestamp = kind.timestamp
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, one)
		positions[p] = position{err: errNoResponse}
	}
	for _, shard := range c.client.RequestSharded(ctx, req) {
		if resp, ok := shard.Resp.(*kmsg.ListOffsetsResponse); ok && shard.Err == nil {
			addPositions(positions, resp)
		} else if failed, ok := shard.Req.(*kmsg.ListOffsetsRequest); ok {
			for _, t := range failed.Topics {
				for _, p := range t.Partitions {
					positions[partition{t.Topic, p.Partition}] = position{err: cmp.Or(shard.Err, errNoResponse)}
				}
			}
		}
	}
	return positions
}

func addPositions(positions map[partition]position, resp *kmsg.ListOffsetsResponse) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil || p.Offset >= 0 {
				positions[partition{t.Topic, p.Partition}] = position{p.Offset, p.LeaderEpoch, err}
			}
		}
	}
}

// partitions returns the partitions of the listed topics, sorted by topic. It includes the topics
// that this mount excludes, because other mounts may back them up.
func (l listing) partitions() (partitions []partition) {
	for _, name := range slices.Sorted(maps.Keys(l.topics)) {
		for number := range l.topics[name].Partitions {
			partitions = append(partitions, partition{name, number})
		}
	}
	return partitions
}

// draft is a recovery point whose ends are not read yet.
type draft struct {
	state  *clusterstate.State
	before listing // the topics of starts
	starts map[partition]position

	topics     listing
	partitions []partition
	watermarks map[partition]position // with an error if step 3 or 4 has failed
	targets    map[partition]position // the second watermarks of step 3
	open       []partition            // whose last stable offset has not reached the target
}

// readWatermarks is step 3.
func (d *draft) readWatermarks(ctx context.Context, c *capture) (err error) {
	d.topics, err = c.listTopics(ctx, nil)
	if err != nil {
		return err
	}
	d.partitions = d.topics.partitions()
	d.watermarks = c.listOffsets(ctx, highWatermark, d.partitions)
	d.targets = d.readAgain(ctx, c)
	d.open = d.readable()
	return nil
}

// readAgain returns the current high watermarks. A partition without one is no longer readable.
func (d *draft) readAgain(ctx context.Context, c *capture) map[partition]position {
	watermarks := c.listOffsets(ctx, highWatermark, d.readable())
	for p, watermark := range watermarks {
		if watermark.err != nil {
			d.watermarks[p] = watermark
		}
	}
	return watermarks
}

// readable returns the partitions for which no step has failed.
func (d *draft) readable() []partition {
	return slices.DeleteFunc(slices.Clone(d.partitions), func(p partition) bool { return d.watermarks[p].err != nil })
}

// stablePoll is the time between two requests for the last stable offsets.
const stablePoll = 250 * time.Millisecond

var errNotAwaited = errors.New("a transaction is open")

// awaitTransactions is step 4. If a transaction is still open after the timeout, it describes that.
// It does not wait for an excluded topic, whose end then stays unknown.
func (d *draft) awaitTransactions(ctx context.Context, c *capture, timeout time.Duration) (delay string) {
	for deadline := time.Now().Add(timeout); ; {
		stable := c.listOffsets(ctx, lastStable, d.open)
		d.open = slices.DeleteFunc(d.open, func(p partition) bool {
			if stable[p].err != nil {
				d.watermarks[p] = stable[p]
			}
			return stable[p].err != nil || stable[p].offset >= d.targets[p].offset
		})
		i := slices.IndexFunc(d.open, func(p partition) bool { return !c.excluded(p.topic) })
		if i < 0 {
			return ""
		}
		delay = fmt.Sprintf("the transaction at offset %d of %s is open", stable[d.open[i]].offset, d.open[i])
		if time.Until(deadline) < stablePoll {
			return delay
		}
		select {
		case <-ctx.Done():
			return delay
		case <-time.After(stablePoll):
		}
	}
}

// finished is a point, and why it lacks the ends of partitions.
type finished struct {
	*clusterstate.Point
	unread      map[string]error // by partition name
	unreachable bool             // some of those errors are not responses from Kafka
}

// rebased returns a copy with the group offsets and the watermarks of a draft that has run step 4, which may
// be d itself. If that draft has no watermark of a partition, d's own counts once it has passed step 4.
func (d *draft) rebased(awaited *draft) *draft {
	result := *d
	result.watermarks = maps.Clone(d.watermarks)
	wasOpen, isOpen := setOf(awaited.open), setOf(d.open)
	for p := range d.watermarks {
		watermark, existed := awaited.watermarks[p]
		existed = existed && awaited.topics.topics[p.topic].ID == d.topics.topics[p.topic].ID
		switch {
		case existed && watermark.err == nil && !wasOpen[p]:
			result.watermarks[p] = watermark
		case !isOpen[p]:
		case existed:
			result.watermarks[p] = position{err: errNotAwaited}
		default:
			result.watermarks[p] = position{} // the partition had no records then
		}
	}

	if awaited != d {
		result.state = new(*d.state)
		result.state.Groups = earlierGroups(d.state.Groups, awaited.state.Groups, awaited.state.Captured)
		result.state.ShareGroups = earlierGroups(d.state.ShareGroups, awaited.state.ShareGroups, awaited.state.Captured)
	}
	return &result
}

func setOf(partitions []partition) map[partition]bool {
	set := map[partition]bool{}
	for _, p := range partitions {
		set[p] = true
	}
	return set
}

// draftOf returns a draft that has passed step 4, with the group offsets and the watermarks of a point.
func draftOf(p *clusterstate.Point) *draft {
	d := &draft{state: p.State, topics: listing{topics: map[string]clusterstate.Topic{}}, watermarks: map[partition]position{}}
	for _, t := range p.State.Topics {
		d.topics.topics[t.Name] = t
		for number, l := range p.Logs[t.ID] {
			watermark := position{offset: l.ProgressEnd()}
			if l.End == clusterstate.UnknownEnd {
				watermark.err = errNotAwaited
			}
			d.watermarks[partition{t.Name, int32(number)}] = watermark
		}
	}
	return d
}

// earlierGroups returns the groups as they were at an earlier time. A group that did not exist yet had read
// nothing, so its offsets are 0, which a recovery raises to the log start offsets.
func earlierGroups(now, then []clusterstate.Group, at time.Time) []clusterstate.Group {
	byName := map[string]clusterstate.Group{}
	for _, g := range now {
		g.Offsets = slices.Clone(g.Offsets)
		for i, o := range g.Offsets {
			g.Offsets[i] = clusterstate.Offset{TopicID: o.TopicID, Partition: o.Partition}
		}
		g.Read = at
		byName[g.Name] = g
	}
	for _, g := range then {
		g.Read = cmp.Or(g.Read, at)
		byName[g.Name] = g
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b clusterstate.Group) int { return cmp.Compare(a.Name, b.Name) })
}

// finish is step 5. It lists the topics once more, because ListOffsets identifies a topic by name.
func (d *draft) finish(ctx context.Context, c *capture, now func() time.Time) (*finished, error) {
	settled := d.readAgain(ctx, c)
	ends := d.readAgain(ctx, c)
	after, err := c.listTopics(ctx, nil)
	if err != nil {
		return nil, err
	}
	f := &finished{
		Point:  &clusterstate.Point{State: d.pointState(), Ended: now().UTC(), Logs: map[string][]clusterstate.Log{}},
		unread: map[string]error{},
	}
	f.Bootstrap = after.bootstrap
	f.HasMargins = true
	for name, t := range d.topics.topics {
		if now := after.topics[name]; now.ID == t.ID && now.Partitions == t.Partitions {
			f.Logs[t.ID] = nil
		}
	}
	for _, p := range d.partitions {
		id := d.topics.topics[p.topic].ID
		if _, exists := f.Logs[id]; !exists {
			continue
		}
		log, err := d.log(p, settled[p], ends[p])
		f.Logs[id] = append(f.Logs[id], log)
		if err != nil && err != errNotAwaited && !c.excluded(p.topic) {
			_, responded := errors.AsType[*kerr.Error](err)
			f.unread[p.String()] = err
			f.unreachable = f.unreachable || !responded
		}
	}
	return f, nil
}

// log returns the range of a partition, and why its end is unknown.
func (d *draft) log(p partition, settled, end position) (clusterstate.Log, error) {
	log := clusterstate.Log{End: clusterstate.UnknownEnd, Epoch: -1}
	if err := d.watermarks[p].err; err != nil {
		return log, err
	}
	if end.offset < settled.offset || settled.offset < d.watermarks[p].offset {
		return log, fmt.Errorf("the high watermark has fallen: %w", kerr.OffsetNotAvailable)
	}
	log.End = end.offset
	log.Epoch = end.epoch
	log.Growth = end.offset - d.watermarks[p].offset
	log.Margin = end.offset - settled.offset
	start := d.starts[p]
	if start.err == nil && start.offset <= end.offset && d.before.topics[p.topic].ID == d.topics.topics[p.topic].ID {
		log.Start = start.offset
	}
	return log, nil
}

// pointState returns the state without its deleted topics, and with those that step 3 has found.
func (d *draft) pointState() *clusterstate.State {
	s := *d.state
	s.Topics = slices.DeleteFunc(slices.Clone(s.Topics), func(t clusterstate.Topic) bool { return !t.Deleted.IsZero() })
	known := map[string]bool{}
	for _, t := range s.Topics {
		known[t.ID] = true
	}
	for _, name := range slices.Sorted(maps.Keys(d.topics.topics)) {
		if t := d.topics.topics[name]; !known[t.ID] {
			s.Topics = append(s.Topics, t)
		}
	}
	slices.SortFunc(s.Topics, clusterstate.CompareTopics)
	if err := firstError("topic", d.topics.errors); err != nil && s.Failure(clusterstate.PartTopics) == nil {
		s.Failures = append(slices.Clone(s.Failures),
			clusterstate.Failure{Part: clusterstate.PartTopics, Error: err.Error(), Complete: s.Captured})
	}
	return &s
}
