package clusterwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/summary"
)

const (
	// partTimeout limits each part of a capture, so that a hanging broker does not fail the others.
	partTimeout = time.Minute
	// batchSize is the number of topics or groups in one request.
	batchSize = 200
)

// errOtherCluster reports a connection to a cluster that the volume does not belong to.
var errOtherCluster = errors.New("kafka.bootstrap_servers leads to another cluster")

// reading is what Kafka reported during one capture. Kafka offers no snapshot, so the topics are
// listed before and after the other requests.
type reading struct {
	cluster, directory string
	at                 time.Time // when the capture began
	earliest           time.Time // the same, by the clock that is furthest behind

	before, after listing
	configs       configReading // of the topics

	groups      map[string][]clusterstate.Offset
	groupErrors map[string]error
	listError   error // the list of groups may be incomplete
	share       shareReading

	acls       []clusterstate.ACL
	aclError   error
	quotas     []clusterstate.Quota
	quotaError error
}

// listing is the result of a metadata request. A name that is in neither map does not exist.
type listing struct {
	topics       map[string]clusterstate.Topic // by name, without settings
	names        map[string]string             // by topic id
	assignments  map[string][]assignment       // by name
	errors       map[string]error
	offsetsTopic string // the id of __consumer_offsets; empty if it is not listed
	brokers      []summary.Broker
	bootstrap    string // see [clusterstate.Point.Bootstrap]
}

type resourceConfigs struct{ explicit, effective map[string]string }

// configReading has the settings of topics or of groups, by name.
type configReading struct {
	values map[string]resourceConfigs
	errors map[string]error
}

// capture is what one round reads from a cluster.
type capture struct {
	client             *kgo.Client
	cluster, directory string
	began              time.Time
	all                bool // also read groups, ACLs and quotas
	// Kafka silently omits from its lists what the client may not describe, and the groups whose
	// coordinator is down. These topics and groups are therefore requested by name.
	topics, groups []string
	shareGroups    []clusterstate.Group // with their previous offsets

	cooperates bool                    // the mount may follow another one, or write recovery points
	excluded   func(topic string) bool // see [Backup.Excluded]
	draft      *draft                  // the point that this round has begun, if it cooperates
}

// read completes a reading that has its first listing. It fails only if the topics cannot be listed.
// Other errors are part of the result.
func (c *capture) read(ctx context.Context, r *reading) (err error) {
	names := slices.Sorted(maps.Keys(r.before.topics))
	r.configs = c.readConfigs(ctx, kmsg.ConfigResourceTypeTopic, names)
	if c.all {
		c.readGroups(ctx, r)
		r.acls, r.aclError = c.readACLs(ctx)
		r.quotas, r.quotaError = c.readQuotas(ctx)
	}
	if names = distinct(slices.Concat(names, slices.Collect(maps.Keys(r.before.errors)), c.topics)); len(names) > 0 {
		r.after, err = c.listTopics(ctx, names)
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// listTopics describes the named topics, or all topics if names is nil. It never creates a topic.
func (c *capture) listTopics(ctx context.Context, names []string) (listing, error) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	l := listing{topics: map[string]clusterstate.Topic{}, names: map[string]string{}, errors: map[string]error{}}
	l.assignments = map[string][]assignment{}
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, c.client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return l, err
	}
	id, err := kafkaclient.ClusterID(resp)
	if err != nil {
		return l, fmt.Errorf("%w; name the brokers in kafka.bootstrap_servers", err)
	}
	if id != c.cluster && c.cluster != "" {
		return l, fmt.Errorf("%w: its id is %q, and meta.properties has %q", errOtherCluster, id, c.cluster)
	}
	l.brokers = brokersOf(resp)
	l.bootstrap = bootstrapOf(resp)
	for _, t := range resp.Topics {
		switch name, err := kafkaclient.String(t.Topic), kerr.ErrorForCode(t.ErrorCode); {
		case name == "__consumer_offsets" && t.TopicID != [16]byte{}:
			l.offsetsTopic = kafka.FormatID(t.TopicID)
		case t.IsInternal, errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
		case err != nil:
			l.errors[name] = err
		case t.TopicID == [16]byte{}:
			l.errors[name] = errors.New("the topic has no id, which Kafka assigns from version 2.8 on")
		default:
			l.add(t, c.excluded != nil && c.excluded(name))
		}
	}
	return l, nil
}

func (l listing) add(t kmsg.MetadataResponseTopic, untiered bool) {
	name, id := kafkaclient.String(t.Topic), kafka.FormatID(t.TopicID)
	var assignments []assignment
	for _, p := range t.Partitions {
		assignments = append(assignments, assignment{p.Partition, p.Replicas})
	}

	l.topics[name] = clusterstate.Topic{
		Name: name, ID: id, Partitions: int32(len(assignments)), Replicas: fewestReplicas(assignments), Untiered: untiered,
	}
	l.names[id] = name
	l.assignments[name] = assignments
}

func (c *capture) readConfigs(ctx context.Context, resourceType kmsg.ConfigResourceType, names []string) configReading {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	r := configReading{values: map[string]resourceConfigs{}, errors: map[string]error{}}
	shared := map[string]resourceConfigs{} // most topics have the same settings, so they share the maps
	for batch := range slices.Chunk(names, batchSize) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range batch {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: resourceType, ResourceName: name})
		}
		resp, err := req.RequestWith(ctx, c.client)
		for _, name := range batch {
			r.errors[name] = cmp.Or(err, errNoResponse)
		}
		if err != nil {
			continue
		}
		for _, resource := range resp.Resources {
			name := resource.ResourceName
			r.errors[name] = kerr.ErrorForCode(resource.ErrorCode)
			if r.errors[name] != nil {
				continue
			}
			configs := configsOf(resource.Configs)
			key := fmt.Sprintf("%q %q", configs.explicit, configs.effective)
			if _, ok := shared[key]; !ok {
				shared[key] = configs
			}
			r.values[name] = shared[key]
		}
	}
	return r
}

var errNoResponse = errors.New("the broker's response omits it")

func configsOf(list []kmsg.DescribeConfigsResponseResourceConfig) resourceConfigs {
	c := resourceConfigs{effective: map[string]string{}}
	for _, config := range list {
		if config.IsSensitive || config.Value == nil {
			continue
		}
		c.effective[config.Name] = *config.Value
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig || config.Source == kmsg.ConfigSourceGroupConfig {
			if c.explicit == nil {
				c.explicit = map[string]string{}
			}
			c.explicit[config.Name] = *config.Value
		}
	}
	return c
}

func (c *capture) readGroups(ctx context.Context, r *reading) {
	r.groups = map[string][]clusterstate.Offset{}
	r.groupErrors = map[string]error{}
	var listed, shareGroups []string
	listed, shareGroups, r.listError = c.listGroups(ctx)
	c.readShareGroups(ctx, r, shareGroups)

	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	// The groups that no broker has listed come last: requests for them may run into the timeout.
	unlisted := slices.DeleteFunc(slices.Clone(c.groups), func(name string) bool {
		_, found := slices.BinarySearch(listed, name)
		return found
	})
	for _, names := range [][]string{listed, unlisted} {
		for batch := range slices.Chunk(names, batchSize) {
			c.fetchOffsets(ctx, r, batch)
		}
	}
}

// listGroups returns the sorted consumer groups and the share groups of the brokers that respond, and
// the error of one that does not.
func (c *capture) listGroups(ctx context.Context) (names, shareGroups []string, failed error) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	for _, shard := range c.client.RequestSharded(ctx, kmsg.NewPtrListGroupsRequest()) {
		err := shard.Err
		if resp, ok := shard.Resp.(*kmsg.ListGroupsResponse); ok && err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
			for _, g := range resp.Groups {
				if strings.EqualFold(g.GroupType, "share") {
					shareGroups = append(shareGroups, g.Group)
				} else {
					names = append(names, g.Group)
				}
			}
		}
		if err != nil {
			failed = fmt.Errorf("broker %d: %w", shard.Meta.NodeID, err)
		}
	}
	return distinct(names), shareGroups, failed
}

func (c *capture) fetchOffsets(ctx context.Context, r *reading, names []string) {
	req := kmsg.NewPtrOffsetFetchRequest()
	for _, name := range names {
		group := kmsg.NewOffsetFetchRequestGroup()
		group.Group = name
		r.groupErrors[name] = errNoResponse
		req.Groups = append(req.Groups, group)
	}
	for _, shard := range c.client.RequestSharded(ctx, req) {
		if resp, ok := shard.Resp.(*kmsg.OffsetFetchResponse); ok && shard.Err == nil {
			for _, g := range resp.Groups {
				r.groups[g.Group], r.groupErrors[g.Group] = offsetsOf(g, r.before)
			}
		} else if failed, ok := shard.Req.(*kmsg.OffsetFetchRequest); ok {
			for _, g := range failed.Groups {
				r.groupErrors[g.Group] = cmp.Or(shard.Err, errNoResponse)
			}
		}
	}
}

// offsetsOf returns a group's offsets in the listed topics, or fails if one of them is unknown. Any
// other topic has no part in the new state: it is new, deleted, or reported as a failure.
func offsetsOf(g kmsg.OffsetFetchResponseGroup, l listing) (offsets []clusterstate.Offset, err error) {
	if err := kerr.ErrorForCode(g.ErrorCode); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, err
	}
	for _, t := range g.Topics {
		name := t.Topic
		if t.TopicID != [16]byte{} {
			name = l.names[kafka.FormatID(t.TopicID)]
		}
		topic, listed := l.topics[name]
		if !listed {
			continue
		}
		for _, p := range t.Partitions {
			// franz-go also sets an error if it cannot resolve a topic id itself.
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, fmt.Errorf("%s-%d: %w", name, p.Partition, err)
			}
			if p.Offset >= 0 {
				offsets = append(offsets, clusterstate.Offset{TopicID: topic.ID, Partition: p.Partition, Offset: p.Offset, Metadata: kafkaclient.String(p.Metadata)})
			}
		}
	}
	return offsets, nil
}

func (c *capture) readACLs(ctx context.Context) (acls []clusterstate.ACL, err error) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType = kmsg.ACLResourceTypeAny
	req.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	req.Operation = kmsg.ACLOperationAny
	req.PermissionType = kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, c.client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	for _, resource := range resp.Resources {
		for _, a := range resource.ACLs {
			acls = append(acls, clusterstate.ACL{
				ResourceType: resource.ResourceType.String(), ResourceName: resource.ResourceName, PatternType: resource.ResourcePatternType.String(),
				Principal: a.Principal, Host: a.Host, Operation: operationName(a.Operation), Permission: a.PermissionType.String(),
			})
		}
	}
	slices.SortFunc(acls, func(a, b clusterstate.ACL) int {
		return slices.Compare(
			[]string{a.ResourceType, a.ResourceName, a.PatternType, a.Principal, a.Host, a.Operation, a.Permission},
			[]string{b.ResourceType, b.ResourceName, b.PatternType, b.Principal, b.Host, b.Operation, b.Permission})
	})
	return acls, nil
}

func operationName(operation kmsg.ACLOperation) string {
	const twoPhaseCommit = 15
	if operation == twoPhaseCommit {
		return clusterstate.TwoPhaseCommit
	}
	return operation.String()
}

func (c *capture) readQuotas(ctx context.Context) (quotas []clusterstate.Quota, err error) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	// A request without a filter returns the quotas of all entities.
	resp, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(ctx, c.client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	for _, entry := range resp.Entries {
		q := clusterstate.Quota{Values: map[string]float64{}}
		for _, e := range entry.Entity {
			q.Entity = append(q.Entity, clusterstate.Entity{Type: e.Type, Name: e.Name})
		}
		slices.SortFunc(q.Entity, compareEntities)
		for _, v := range entry.Values {
			if v.Value <= math.MaxFloat64 { // JSON has no infinity, which means no quota
				q.Values[v.Key] = v.Value
			}
		}
		quotas = append(quotas, q)
	}
	slices.SortFunc(quotas, func(a, b clusterstate.Quota) int {
		return slices.CompareFunc(a.Entity, b.Entity, compareEntities)
	})
	return quotas, nil
}

func compareEntities(a, b clusterstate.Entity) int {
	return cmp.Or(strings.Compare(a.Type, b.Type), strings.Compare(kafkaclient.String(a.Name), kafkaclient.String(b.Name)))
}
