package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Assignments is one broker's view of where the replicas of some topics are.
type Assignments struct {
	Cluster  string
	Brokers  []int32            // the running brokers
	Replicas map[string][]int32 // the brokers of each partition, by TOPIC-N
	// Undescribed has the topics that may exist but that Kafka did not describe, as for lack of a permission.
	Undescribed map[string]bool
}

// Assignments requests the replicas of the topics from the first bootstrap server that responds. It
// tries each server once, returns within the timeout, and never creates a topic.
func (c *Connector) Assignments(ctx context.Context, bootstrap, file string, topics []string, timeout time.Duration) (Assignments, error) {
	deadline := time.Now().Add(timeout)
	client, err := c.New(bootstrap, file, kgo.RequestRetries(0))
	if err != nil {
		return Assignments{}, err
	}
	defer client.Close()

	servers := client.SeedBrokers()
	for i, server := range servers {
		share := time.Until(deadline)
		if i < len(servers)-1 { // a server that hangs must leave time for the others
			share /= 2
		}

		var a Assignments
		a, err = requestAssignments(ctx, server, topics, share)
		if err == nil {
			return a, nil
		}
	}
	return Assignments{}, err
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

	a := Assignments{Replicas: map[string][]int32{}, Undescribed: map[string]bool{}}
	for _, b := range resp.Brokers {
		a.Brokers = append(a.Brokers, b.NodeID)
	}
	for _, t := range resp.Topics {
		problem := kerr.ErrorForCode(t.ErrorCode)
		if problem != nil && !errors.Is(problem, kerr.UnknownTopicOrPartition) {
			a.Undescribed[String(t.Topic)] = true
		}
		for _, p := range t.Partitions {
			a.Replicas[fmt.Sprint(String(t.Topic), "-", p.Partition)] = p.Replicas
		}
	}
	a.Cluster, err = ClusterID(resp)
	return a, err
}
