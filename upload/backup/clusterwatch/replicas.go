package clusterwatch

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore"
)

// assignment has the brokers of a partition.
type assignment struct {
	number   int32
	replicas []int32
}

// fewestReplicas returns the replication factor of a topic. Kafka itself does not store one.
func fewestReplicas(assignments []assignment) (fewest int16) {
	for i, a := range assignments {
		if i == 0 || len(a.replicas) < int(fewest) {
			fewest = int16(len(a.replicas))
		}
	}
	return fewest
}

// correctFactors gives each listed topic the replication factor that it has after all reassignments
// and realignments. It sends no request unless a factor seems to have changed, and keeps the previous
// one after an error that may pass.
func (w *Watcher) correctFactors(ctx context.Context, c *capture, l listing) {
	previous := map[string]int16{} // by topic id
	if w.state != nil {
		for _, t := range w.state.Topics {
			previous[t.ID] = t.Replicas
		}
	}
	var changed []clusterstate.Topic
	for _, t := range l.topics {
		if t.Replicas != previous[t.ID] {
			changed = append(changed, t)
		}
	}
	if len(changed) == 0 {
		return
	}

	targets, kafkaErr := c.listTargets(ctx)
	intents, storeErr := w.readIntents(ctx, c.cluster)
	err := errors.Join(kafkaErr, storeErr)
	if err != nil {
		w.opt.Log.Debug("cannot tell whether a new number of replicas is temporary", "err", err)
	}

	// A denied or damaged intent would freeze the factor for good. Attach reads the intents again.
	storeIsDown := objstore.Retryable(storeErr) || errors.Is(storeErr, objstore.ErrOpen)
	mayPass := kafkaErr != nil || storeIsDown || errors.Is(storeErr, errSuspended)

	for _, t := range changed {
		t.Replicas = fewestReplicas(finalAssignments(t, l.assignments[t.Name], targets, intents))
		if mayPass && previous[t.ID] > 0 {
			t.Replicas = previous[t.ID]
		}
		l.topics[t.Name] = t
	}
}

// finalAssignments returns a copy of a topic's assignments without the temporary changes.
func finalAssignments(t clusterstate.Topic, now []assignment, targets map[partition][]int32, intents []bucket.RealignIntent) []assignment {
	final := slices.Clone(now)
	for i, a := range final {
		target, moving := targets[partition{t.Name, a.number}]
		if moving {
			final[i].replicas = target
		}
		for _, in := range intents {
			if in.TopicID == t.ID && in.Partition == a.number && in.Explains(final[i].replicas) {
				final[i].replicas = in.Replicas
			}
		}
	}
	return final
}

// listTargets returns the replicas to which the running reassignments lead. It returns none if the
// mount may not list them.
func (c *capture) listTargets(ctx context.Context) (map[partition][]int32, error) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, c.client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list the reassignments: %w", err)
	}

	targets := map[partition][]int32{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			removing := func(broker int32) bool { return slices.Contains(p.RemovingReplicas, broker) }
			targets[partition{t.Topic, p.Partition}] = slices.DeleteFunc(p.Replicas, removing)
		}
	}
	return targets, nil
}

func (w *Watcher) readIntents(ctx context.Context, cluster string) ([]bucket.RealignIntent, error) {
	b := w.opt.Backup
	if b.Suspended() {
		return nil, errSuspended
	}
	ctx, cancel := storeContext(ctx)
	defer cancel()
	return bucket.RealignJournal{Store: b.Store, Prefix: b.Prefix, Cluster: cluster}.Intents(ctx)
}
