package kafkaapi

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/serve/follow"
)

const (
	// parallelPartitions is the number of partitions for which one request waits at a time.
	parallelPartitions = 64
	// partitionMemory is about the size of a partition in a Metadata response, in bytes.
	partitionMemory = 64
)

// topicID converts a topic id from Kafka's notation. The result is zero if it is invalid.
func topicID(text string) [16]byte {
	id, _ := kafka.ParseID(text)
	return id
}

func (s *session) metadata(ctx context.Context, request *kmsg.MetadataRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.MetadataResponse)
	response.ClusterID = new(s.Bucket.Cluster())
	response.ControllerID = coordinatorID // Java's Admin client sends some requests only to a controller
	response.Brokers = s.Peers.brokers()

	// Clients that want only the brokers do not wait for the store, nor count as activity.
	wantsAll := request.Topics == nil || (request.Version == 0 && len(request.Topics) == 0)
	if !wantsAll && len(request.Topics) == 0 {
		return response, nil
	}

	topics := s.topics(ctx)
	var found []*follow.Topic
	if wantsAll {
		found = s.allTopics(topics)
	} else {
		found, response.Topics = s.findTopics(topics, request.Topics)
	}

	const firstWithEpochs = 7
	if request.Version >= firstWithEpochs {
		refreshEpochs(ctx, found, wantsAll)
	}

	var size int64
	for _, t := range found {
		size += int64(len(t.Partitions)) * partitionMemory
	}
	if _, err := s.call.Reserve(ctx, size, size); err != nil {
		return nil, err
	}
	for _, t := range found {
		response.Topics = append(response.Topics, s.describeTopic(t))
	}
	return response, nil
}

// describeCluster serves Java's Admin client, which cannot fall back to a Metadata request if it wants
// the authorized operations.
func (s *session) describeCluster(_ context.Context, request *kmsg.DescribeClusterRequest) (kmsg.Response, error) {
	const brokerEndpoints = 1
	response := request.ResponseKind().(*kmsg.DescribeClusterResponse)
	response.Default()
	if request.Version >= 1 && request.EndpointType != brokerEndpoints {
		response.ErrorCode = kerr.MismatchedEndpointType.Code
		response.ErrorMessage = new("a read replica has no controllers")
		return response, nil
	}

	response.ClusterID = s.Bucket.Cluster()
	response.ControllerID = coordinatorID
	for _, b := range s.Peers.brokers() {
		response.Brokers = append(response.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	if request.IncludeClusterAuthorizedOperations {
		response.ClusterAuthorizedOperations = 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs
	}
	return response, nil
}

func (s *session) allTopics(topics *follow.Topics) []*follow.Topic {
	return slices.DeleteFunc(slices.Clone(topics.All), func(t *follow.Topic) bool { return s.topic(topics, t.Name) == nil })
}

// findTopics returns the topics that a request names, and the responses for those that do not exist.
func (s *session) findTopics(topics *follow.Topics, wanted []kmsg.MetadataRequestTopic) (found []*follow.Topic, unknown []kmsg.MetadataResponseTopic) {
	for _, one := range wanted {
		t, missing := s.requestedTopic(topics, *cmp.Or(one.Topic, new("")), one.TopicID)
		if t != nil {
			found = append(found, t)
			continue
		}

		described := kmsg.NewMetadataResponseTopic()
		described.ErrorCode, described.Topic, described.TopicID = missing.Code, one.Topic, one.TopicID
		unknown = append(unknown, described)
	}
	return distinct(found, func(t *follow.Topic) string { return t.Name }), unknown
}

// refreshEpochs builds the logs of some topics, because only a log has the leader epoch. A request for
// all topics does not build those that no client reads.
func refreshEpochs(ctx context.Context, topics []*follow.Topic, onlyInUse bool) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout/2)
	defer cancel()

	var running tasks
	running.setLimit(parallelPartitions)
	for _, t := range topics {
		for _, p := range t.Partitions {
			if ctx.Err() != nil || (onlyInUse && !p.InUse()) {
				continue
			}
			running.start(func() { _, _ = p.View(ctx) }) // after an error, the last known epoch remains
		}
	}
	running.wait()
}

func (s *session) describeTopic(t *follow.Topic) kmsg.MetadataResponseTopic {
	described := kmsg.NewMetadataResponseTopic()
	described.Topic, described.TopicID, described.IsInternal = &t.Name, topicID(t.ID), follow.IsInternal(t.Name)
	described.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))

	for i, p := range t.Partitions {
		replicas := []int32{s.Peers.leader(p)}
		described.Partitions[i] = kmsg.MetadataResponseTopicPartition{
			Partition: p.Number, Leader: replicas[0], LeaderEpoch: s.reportedEpoch(p), Replicas: replicas, ISR: replicas,
		}
	}
	return described
}

// reportedEpoch returns the leader epoch of a partition without building its log.
func (s *session) reportedEpoch(p *follow.Partition) int32 {
	epoch, isCurrent := p.LeaderEpoch()
	switch {
	case isCurrent:
		return epoch
	case s.Peers.leader(p) == s.Peers.Own:
		// This is a lower bound. The client's first fetch builds the log, and is fenced if the bound was
		// too low. With -1, the client would fetch without an epoch, and would miss an election.
		return max(epoch, 0)
	default:
		// No fetch would ever correct a bound on this server.
		return -1
	}
}

// describeConfigs returns the settings that a topic had in the cluster. The server has none itself.
func (s *session) describeConfigs(ctx context.Context, request *kmsg.DescribeConfigsRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.DescribeConfigsResponse)
	topics := s.topics(ctx)

	type resource struct {
		kind kmsg.ConfigResourceType
		name string
	}
	key := func(r kmsg.DescribeConfigsRequestResource) resource { return resource{r.ResourceType, r.ResourceName} }
	for _, wanted := range distinct(request.Resources, key) {
		described := kmsg.DescribeConfigsResponseResource{ResourceType: wanted.ResourceType, ResourceName: wanted.ResourceName}
		t := s.topic(topics, wanted.ResourceName)
		switch {
		case wanted.ResourceType != kmsg.ConfigResourceTypeTopic:
		case t == nil:
			described.ErrorCode = kerr.UnknownTopicOrPartition.Code
		default:
			described.Configs = topicSettings(t, wanted.ConfigNames)
		}
		response.Resources = append(response.Resources, described)
	}
	return response, nil
}

// topicSettings returns the settings with some names, or all if there are no names.
func topicSettings(t *follow.Topic, names []string) (settings []kmsg.DescribeConfigsResponseResourceConfig) {
	for _, name := range slices.Sorted(maps.Keys(t.Settings)) {
		if len(names) > 0 && !slices.Contains(names, name) {
			continue
		}

		// Kafka marks no setting of a topic as read-only, and MirrorMaker would not copy one that is.
		setting := kmsg.DescribeConfigsResponseResourceConfig{
			Name: name, Value: new(t.Settings[name]), Source: kmsg.ConfigSourceDynamicTopicConfig,
		}
		if _, isOwn := t.Own[name]; !isOwn {
			setting.IsDefault, setting.Source = true, kmsg.ConfigSourceDefaultConfig
		}
		settings = append(settings, setting)
	}
	return settings
}

func (*session) describeACLs(_ context.Context, request *kmsg.DescribeACLsRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.DescribeACLsResponse)
	response.ErrorCode, response.ErrorMessage = kerr.SecurityDisabled.Code, new("a read replica has no ACLs")
	return response, nil
}
