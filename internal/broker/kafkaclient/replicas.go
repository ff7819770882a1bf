package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Assignments is one broker's view of where the replicas of some topics are.
type Assignments struct {
	Cluster    string
	Brokers    []int32             // the running brokers, in ascending order
	Partitions map[string]Replicas // by TOPIC-N
	// Undescribed has the topics that may exist but that Kafka did not describe, as for lack of a permission.
	Undescribed map[string]bool
	// MinInSync has min.insync.replicas of the topics that have a partition with exactly two replicas. It
	// omits a topic whose settings Kafka did not describe.
	MinInSync map[string]int
}

// Replicas are the brokers of a partition.
type Replicas struct {
	All, InSync []int32
}

// A ReplicaReader requests [Assignments]. It keeps the connection to the bootstrap server that has
// responded, until a request fails or the caller disconnects. It is not safe for concurrent use.
type ReplicaReader struct {
	Bootstrap     string
	CommandConfig string // the path of a client.properties file, or ""

	connector Connector
	client    *kgo.Client
	servers   []*kgo.Broker // in the order in which to try them
}

// Read requests the replicas of the topics from the first bootstrap server that responds. It tries
// each server once, returns within the timeout, and never creates a topic.
func (r *ReplicaReader) Read(ctx context.Context, topics []string, timeout time.Duration) (a Assignments, err error) {
	deadline := time.Now().Add(timeout)
	if r.client == nil {
		r.client, err = r.connector.New(r.Bootstrap, r.CommandConfig, kgo.RequestRetries(0))
		if err != nil {
			return Assignments{}, err
		}
		r.servers = r.client.SeedBrokers()
	}

	for i, server := range r.servers {
		share := time.Until(deadline)
		if i < len(r.servers)-1 { // a server that hangs must leave time for the others
			share /= 2
		}

		a, err = requestAssignments(ctx, server, topics, share)
		if err == nil {
			r.servers = slices.Concat(r.servers[i:], r.servers[:i])
			return a, nil
		}
	}

	r.Disconnect()
	return Assignments{}, err
}

// Disconnect closes the connection. The next request reads the client.properties file again, and
// begins with a random server.
func (r *ReplicaReader) Disconnect() {
	if r.client != nil {
		r.client.Close()
		r.client = nil
	}
}

func requestAssignments(ctx context.Context, server *kgo.Broker, topics []string, timeout time.Duration) (Assignments, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would request all topics
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, server)
	if err != nil {
		return Assignments{}, err
	}

	a := Assignments{Partitions: map[string]Replicas{}, Undescribed: map[string]bool{}}
	a.Cluster, err = ClusterID(resp)
	if err != nil {
		return Assignments{}, err
	}

	for _, b := range resp.Brokers {
		a.Brokers = append(a.Brokers, b.NodeID)
	}
	slices.Sort(a.Brokers)

	var withTwoReplicas []string
	for _, t := range resp.Topics {
		name := String(t.Topic)
		problem := kerr.ErrorForCode(t.ErrorCode)
		if problem != nil && !errors.Is(problem, kerr.UnknownTopicOrPartition) {
			a.Undescribed[name] = true
		}

		for _, p := range t.Partitions {
			a.Partitions[fmt.Sprint(name, "-", p.Partition)] = Replicas{All: p.Replicas, InSync: p.ISR}
			if len(p.Replicas) == 2 {
				withTwoReplicas = append(withTwoReplicas, name)
			}
		}
	}

	a.MinInSync, err = requestMinInSync(ctx, server, slices.Compact(withTwoReplicas))
	return a, err
}

func requestMinInSync(ctx context.Context, server *kgo.Broker, topics []string) (map[string]int, error) {
	const setting = "min.insync.replicas"
	if len(topics) == 0 {
		return nil, nil
	}

	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: []string{setting},
		})
	}
	resp, err := req.RequestWith(ctx, server)
	if err != nil {
		return nil, err
	}

	values := map[string]int{}
	for _, resource := range resp.Resources {
		for _, config := range resource.Configs {
			value, err := strconv.Atoi(String(config.Value))
			if err == nil && config.Name == setting {
				values[resource.ResourceName] = value
			}
		}
	}
	return values, nil
}
