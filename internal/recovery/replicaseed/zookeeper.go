package replicaseed

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// With ZooKeeper, the controller sends a broker LeaderAndIsr, which creates the log, and only after
// the response UpdateMetadata. While the broker waits in a new directory, it therefore describes the
// cluster as it was just before:
//
//   - It does not know a partition that has just been created.
//   - It knows a partition that is being reassigned to it, but is not among the replicas. The topic id
//     is current, because the requests arrive in order, a new controller begins with the metadata of
//     all topics, and a topic cannot be deleted during a reassignment.
//
// Only the controller can confirm the second case. Without that, the broker might be describing a
// deleted topic of the same name, whose deletion it has missed during a change of controller.

// errNewPartition reports a directory that has nothing to seed or to copy.
var errNewPartition = errors.New("the partition has just been created")

// isNew reports whether a directory belongs to a partition that the broker has yet to learn of.
func (v *view) isNew(topic, name string) bool {
	if !v.zooKeeper {
		return false
	}
	if err := v.errors[topic]; err != nil {
		return errors.Is(err, kerr.UnknownTopicOrPartition)
	}
	_, assigned := v.replicas[name]
	return !assigned && !v.isElsewhere(name)
}

func (v *view) isElsewhere(name string) bool {
	_, ok := v.elsewhere[name]
	return ok
}

// describeNew is like describe for a broker that has just created the named directories. If its
// metadata is older than one of them, the view also has the replicas that are being added to it. If
// only the request for those fails, describeNew returns the broker's view with the error.
func (c *connection) describeNew(ctx context.Context, topics []string, names ...string) (*view, error) {
	v, err := c.describe(ctx, topics)
	if err != nil || !slices.ContainsFunc(names, v.isElsewhere) {
		return v, err
	}
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	if topics != nil { // a rebalance may have thousands of other partitions
		req.Topics = v.unconfirmed(names)
	}
	resp, err := req.RequestWith(ctx, c.client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return v, fmt.Errorf("list the reassignments "+
			"(give the mount Describe on the cluster, or run `tierfs seed --reassignment FILE` before each move): %w", err)
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			name := fmt.Sprint(t.Topic, "-", p.Partition)
			if v.isElsewhere(name) && slices.Contains(p.AddingReplicas, v.node) {
				v.replicas[name] = v.elsewhere[name]
			}
		}
	}
	return v, nil
}

// unconfirmed returns those of the named partitions that the broker does not know as its own.
func (v *view) unconfirmed(names []string) (topics []kmsg.ListPartitionReassignmentsRequestTopic) {
	numbers := map[string][]int32{}
	for _, name := range names {
		if a, ok := v.elsewhere[name]; ok {
			numbers[a.topic] = append(numbers[a.topic], a.number)
		}
	}
	for topic, partitions := range numbers {
		topics = append(topics, kmsg.ListPartitionReassignmentsRequestTopic{Topic: topic, Partitions: partitions})
	}
	return topics
}
