package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// observation is the state of some partitions on all their replicas.
type observation struct {
	cluster *Cluster
	offsets map[int32]map[Partition]Offsets // by node id
	errors  map[int32]error                 // why a broker gave no offsets
}

// verify waits until every replica of the active topics serves the attached range, and fails the
// topics for which that does not happen.
func (e *execution) verify(ctx context.Context) error {
	pending := entriesOf(e.activeTopics())
	total := len(pending)
	waiting := map[Partition]error{} // why a partition is pending
	for progressed := time.Now(); len(pending) > 0; {
		before := len(pending)
		seen, err := e.observe(ctx, pending)
		if err != nil {
			return err
		}
		if pending, err = e.verifyOnce(ctx, pending, seen, waiting); err != nil {
			return err
		}
		e.progress("verifying the replicas", int64(total-len(pending)), int64(total))
		if len(pending) < before {
			progressed = time.Now()
		}
		if len(pending) == 0 || time.Since(progressed) > stallTimeout {
			break
		}
		if !clock.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	for _, entry := range pending {
		if e.attached(entry.Topic.Name) {
			e.fail(entry.Topic.Name, fmt.Errorf("the topic exists, but %s is not verified: %w; check the brokers' logs, and repeat the command",
				entry.Dir(), waiting[partitionOf(entry)]))
		}
	}
	for name := range e.active {
		delete(e.unsettled, name)
	}
	return nil
}

// reconfirm fails the topics of which a mount has taken a directory back, as it does when its broker
// restarts. The offsets alone may not show that, because producers can have filled the empty log.
func (e *execution) reconfirm(ctx context.Context) (err error) {
	if len(e.active) == 0 {
		return nil
	}
	e.confirmed, err = readConfirmations(ctx, e.Stores, e.plan)
	if err != nil {
		return err
	}
	for _, t := range e.activeTopics() {
		if e.confirmed.check(t, true) != nil {
			e.fail(t.Name, errors.New("a broker has restarted before it opened the prepared directories; delete the topic, and attach it again"))
		}
	}
	return nil
}

// verifyOnce returns the partitions that are still pending, and records the reasons in waiting. It
// also advances the log start offsets that are inside a batch.
func (e *execution) verifyOnce(ctx context.Context, entries []attachplan.Entry, seen observation, waiting map[Partition]error) (pending []attachplan.Entry, _ error) {
	starts := map[Partition]int64{}
	for _, entry := range entries {
		if !e.attached(entry.Topic.Name) {
			continue
		}
		p := partitionOf(entry)
		first := entry.Partition.Start
		for _, node := range entry.Partition.Replicas {
			first = min(first, e.confirmed.of(entry, node).Start)
		}
		start, err := seen.check(entry, first)
		if err == nil && start < entry.Partition.Start {
			starts[p] = entry.Partition.Start
			err = fmt.Errorf("its log start offset is %d instead of %d", start, entry.Partition.Start)
		}
		switch {
		case errors.Is(err, errWrongLog):
			e.fail(p.Topic, fmt.Errorf("%s: %w; delete the topic, and attach it again", p, err))
		case err != nil:
			waiting[p] = err
			pending = append(pending, entry)
		case start > entry.Partition.Start && e.created[p.Topic]:
			e.report.Notes = append(e.report.Notes, fmt.Sprintf("%s: Kafka has already deleted the records before offset %d", p, start))
		}
	}
	if len(starts) > 0 {
		failed, err := e.Kafka.DeleteRecords(ctx, starts)
		if err != nil && !errors.Is(err, ErrTransient) {
			return nil, fmt.Errorf("advance the log start offsets: %w", err)
		}
		for p, err := range failed {
			if !errors.Is(err, ErrTransient) && e.attached(p.Topic) {
				e.fail(p.Topic, fmt.Errorf("the topic exists, but %s still has deleted records before offset %d, because DeleteRecords failed: %w", p, starts[p], err))
			}
		}
	}
	return slices.DeleteFunc(pending, func(entry attachplan.Entry) bool { return !e.attached(entry.Topic.Name) }), nil
}

// observe asks all brokers for their replicas of the partitions.
func (e *execution) observe(ctx context.Context, entries []attachplan.Entry) (seen observation, err error) {
	byNode := map[int32][]Partition{}
	topics := map[string]bool{}
	for _, entry := range entries {
		topics[entry.Topic.Name] = true
		for _, node := range entry.Partition.Replicas {
			byNode[node] = append(byNode[node], partitionOf(entry))
		}
	}
	seen.cluster, err = e.Kafka.Describe(ctx, slices.Sorted(maps.Keys(topics)))
	if err != nil {
		return seen, err
	}
	seen.offsets = map[int32]map[Partition]Offsets{}
	seen.errors = map[int32]error{}
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(parallel)
	for node, partitions := range byNode {
		group.Go(func() error {
			offsets, err := e.Kafka.Offsets(ctx, node, partitions)
			mu.Lock()
			defer mu.Unlock()
			seen.offsets[node] = offsets
			seen.errors[node] = err
			return ctx.Err()
		})
	}
	return seen, group.Wait()
}

// errWrongLog reports a partition that cannot become correct by waiting.
var errWrongLog = errors.New("the leader has not loaded the prepared directory")

// check returns the lowest log start offset of a partition's replicas if they all are in sync and
// have the attached records. first is the offset at which the prepared directories begin. Producers
// and retention may have advanced the offsets since.
func (o observation) check(entry attachplan.Entry, first int64) (start int64, err error) {
	p := partitionOf(entry)
	end := entry.Partition.AttachedEnd()
	partitions := o.cluster.Topics[p.Topic]
	if int(p.Number) >= len(partitions) || partitions[p.Number].Leader < 0 {
		return 0, errors.New("it has no leader")
	}
	state := partitions[p.Number]
	leader, loaded := o.offsets[state.Leader][p]
	if loaded && (leader.End < end || leader.Start < first) {
		return 0, fmt.Errorf("%w: broker %d has the offsets %d to %d instead of %d to %d", errWrongLog, state.Leader, leader.Start, leader.End, first, end)
	}
	start = leader.Start
	for _, node := range entry.Partition.Replicas {
		switch at, loaded := o.offsets[node][p]; {
		case o.errors[node] != nil:
			return 0, fmt.Errorf("broker %d: %w", node, o.errors[node])
		case !loaded:
			return 0, fmt.Errorf("broker %d has not loaded it", node)
		case at.End < end || at.Start < first:
			return 0, fmt.Errorf("broker %d has the offsets %d to %d instead of %d to %d", node, at.Start, at.End, first, end)
		case !slices.Contains(state.ISR, node):
			return 0, fmt.Errorf("broker %d is not in sync", node)
		default:
			start = min(start, at.Start)
		}
	}
	if leader.Watermark < end {
		return 0, fmt.Errorf("its high watermark has not reached %d", end)
	}
	return start, nil
}
