package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// requestTimeout is how long a broker may take for a request that waits for other nodes.
const requestTimeout = time.Minute

// Client implements [Kafka] with franz-go.
type Client struct {
	bootstrap string
	raw       *kgo.Client
	admin     *kadm.Client
}

// Connect returns a client for the arguments of --bootstrap-server and --command-config. It sends
// no request.
func Connect(bootstrap, commandConfig string) (*Client, error) {
	// Topics are used right after their creation, so cached metadata must expire quickly.
	raw, err := kafkaclient.New(bootstrap, commandConfig, kgo.MetadataMinAge(pollInterval))
	if err != nil {
		return nil, err
	}
	admin := kadm.NewClient(raw)
	admin.SetTimeoutMillis(int32(requestTimeout.Milliseconds()))
	return &Client{bootstrap, raw, admin}, nil
}

// Close closes the connections.
func (c *Client) Close() { c.raw.Close() }

// classify wraps [ErrTransient] around an error that Kafka defines as retriable.
func classify(err error) error {
	if kerr.IsRetriable(err) {
		return fmt.Errorf("%w: %w", ErrTransient, err)
	}
	return err
}

// codeError returns the error for a code in a response, with the broker's message if it has one.
func codeError(code int16, message *string) error {
	switch err := kerr.TypedErrorForCode(code); {
	case err == nil:
		return nil
	case message == nil || *message == "":
		return classify(err)
	case err.Retriable:
		return fmt.Errorf("%w: %s: %s", ErrTransient, err.Message, *message)
	default:
		return fmt.Errorf("%s: %s", err.Message, *message)
	}
}

// Describe implements [Kafka].
func (c *Client) Describe(ctx context.Context, topics []string) (*Cluster, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	if topics != nil {
		req.Topics = []kmsg.MetadataRequestTopic{}
	}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return nil, c.connectError(err)
	}
	id, err := kafkaclient.ClusterID(resp)
	if err != nil {
		return nil, c.connectError(err)
	}
	cluster := &Cluster{ID: id, Topics: map[string][]Replicas{}, TopicIDs: map[string]string{}}
	for _, b := range resp.Brokers {
		cluster.Brokers = append(cluster.Brokers, Broker{b.NodeID, kafkaclient.String(b.Rack)})
	}
	slices.SortFunc(cluster.Brokers, func(a, b Broker) int { return cmp.Compare(a.Node, b.Node) })
	for _, t := range resp.Topics {
		if t.IsInternal || t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			continue
		}
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !kerr.IsRetriable(err) {
			return nil, fmt.Errorf("describe topic %s: %w", kafkaclient.String(t.Topic), err)
		}
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int {
			return cmp.Compare(a.Partition, b.Partition)
		})
		partitions := make([]Replicas, len(t.Partitions))
		for i, p := range t.Partitions {
			partitions[i] = Replicas{p.Leader, p.Replicas, p.ISR}
		}
		cluster.Topics[kafkaclient.String(t.Topic)] = partitions
		cluster.TopicIDs[kafkaclient.String(t.Topic)] = kafka.FormatID(t.TopicID)
	}
	return cluster, nil
}

func (c *Client) connectError(err error) error {
	if closed := new(kgo.ErrFirstReadEOF); errors.As(err, &closed) {
		return fmt.Errorf("%s closed the connection; --bootstrap-server needs a broker's port, not a controller's, and --command-config that port's TLS and SASL settings", c.bootstrap)
	}
	return fmt.Errorf("the target cluster at %s: %w; check --bootstrap-server and --command-config", c.bootstrap, err)
}

// BrokerConfigs implements [Kafka].
func (c *Client) BrokerConfigs(ctx context.Context, node int32) (map[string]string, error) {
	resources, err := c.admin.DescribeBrokerConfigs(ctx, node)
	configs := map[string]string{}
	for _, r := range resources {
		err = cmp.Or(err, r.Err)
		for _, one := range r.Configs {
			configs[one.Key] = one.MaybeValue()
		}
	}
	return configs, err
}

// TopicConfigs implements [Kafka].
func (c *Client) TopicConfigs(ctx context.Context, topics []string) (map[string]map[string]string, error) {
	resources, err := c.admin.DescribeTopicConfigs(ctx, topics...)
	configs := map[string]map[string]string{}
	for _, r := range resources {
		err = cmp.Or(err, r.Err)
		configs[r.Name] = map[string]string{}
		for _, one := range r.Configs {
			if one.Source == kmsg.ConfigSourceDynamicTopicConfig {
				configs[r.Name][one.Key] = one.MaybeValue()
			}
		}
	}
	return configs, classify(err)
}

// CreateTopics implements [Kafka].
func (c *Client) CreateTopics(ctx context.Context, topics []*attachplan.Topic, validateOnly bool) (Creation, error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(requestTimeout.Milliseconds())
	req.ValidateOnly = validateOnly
	for _, t := range topics {
		one := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: -1, ReplicationFactor: -1}
		for _, p := range t.Partitions {
			one.ReplicaAssignment = append(one.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p.Number, Replicas: p.Replicas})
		}
		for _, key := range slices.Sorted(maps.Keys(t.Configs)) {
			one.Configs = append(one.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(t.Configs[key])})
		}
		req.Topics = append(req.Topics, one)
	}
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return Creation{}, err
	}
	failed := map[string]error{}
	defaults := map[string]string{}
	for _, t := range resp.Topics {
		for _, one := range t.Configs {
			if kmsg.ConfigSource(one.Source) != kmsg.ConfigSourceDynamicTopicConfig {
				defaults[one.Name] = kafkaclient.String(one.Value)
			}
		}
		switch err := codeError(t.ErrorCode, t.ErrorMessage); {
		case t.ErrorCode == kerr.TopicAlreadyExists.Code:
			failed[t.Topic] = ErrExists
		case t.ErrorCode == kerr.ThrottlingQuotaExceeded.Code:
			failed[t.Topic] = ErrThrottled
		case err != nil:
			failed[t.Topic] = err
		}
	}
	return Creation{failed, defaults}, nil
}

// LogDirs implements [Kafka].
func (c *Client) LogDirs(ctx context.Context, node int32) (kafkaclient.LogDirs, error) {
	return kafkaclient.DescribeLogDirs(ctx, c.raw, node)
}

// PinLogDir implements [Kafka].
func (c *Client) PinLogDir(ctx context.Context, node int32, dir string, partitions []Partition) error {
	one := kmsg.AlterReplicaLogDirsRequestDir{Dir: dir}
	for topic, numbers := range byTopic(partitions) {
		one.Topics = append(one.Topics, kmsg.AlterReplicaLogDirsRequestDirTopic{Topic: topic, Partitions: numbers})
	}
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	req.Dirs = append(req.Dirs, one)
	resp, err := req.RequestWith(ctx, c.broker(node))
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			switch p.ErrorCode {
			case 0, kerr.ReplicaNotAvailable.Code, kerr.UnknownTopicOrPartition.Code, kerr.NotLeaderForPartition.Code:
				// The broker records the directory before it finds that it has no such replica.
			default:
				return fmt.Errorf("%s: %w", Partition{t.Topic, p.Partition}, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	}
	return nil
}

// These are special values in a ListOffsets request.
const (
	earliestOffset = -2 // as a timestamp
	latestOffset   = -1
	anyReplica     = -2 // as a replica id: followers respond too, and the latest offset is the log end
	consumer       = -1 // as a replica id: only the leader responds, with the high watermark
)

// Offsets implements [Kafka].
func (c *Client) Offsets(ctx context.Context, node int32, partitions []Partition) (map[Partition]Offsets, error) {
	starts, err := c.listOffsets(ctx, node, partitions, anyReplica, earliestOffset)
	if err != nil {
		return nil, err
	}
	ends, err := c.listOffsets(ctx, node, partitions, anyReplica, latestOffset)
	if err != nil {
		return nil, err
	}
	watermarks, err := c.listOffsets(ctx, node, partitions, consumer, latestOffset)
	if err != nil {
		return nil, err
	}
	all := map[Partition]Offsets{}
	for p, start := range starts {
		watermark, leads := watermarks[p]
		if !leads {
			watermark = -1
		}
		if end, ok := ends[p]; ok {
			all[p] = Offsets{start, end, watermark}
		}
	}
	return all, nil
}

// listOffsets omits the partitions for which the broker responds with an error.
func (c *Client) listOffsets(ctx context.Context, node int32, partitions []Partition, replica int32, timestamp int64) (map[Partition]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = replica
	for topic, numbers := range byTopic(partitions) {
		one := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, number := range numbers {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition = number
			p.Timestamp = timestamp
			one.Partitions = append(one.Partitions, p)
		}
		req.Topics = append(req.Topics, one)
	}
	resp, err := req.RequestWith(ctx, c.broker(node))
	if err != nil {
		return nil, err
	}
	offsets := map[Partition]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				offsets[Partition{t.Topic, p.Partition}] = p.Offset
			}
		}
	}
	return offsets, nil
}

// DeleteRecords implements [Kafka].
func (c *Client) DeleteRecords(ctx context.Context, before map[Partition]int64) (map[Partition]error, error) {
	var offsets kadm.Offsets
	for p, at := range before {
		offsets.AddOffset(p.Topic, p.Number, at, -1)
	}
	responses, err := c.admin.DeleteRecords(ctx, offsets)
	failed := map[Partition]error{}
	responses.Each(func(r kadm.DeleteRecordsResponse) {
		if r.Err != nil {
			failed[Partition{r.Topic, r.Partition}] = classify(r.Err)
		}
	})
	return failed, classify(err)
}

// ActiveGroups implements [Kafka].
func (c *Client) ActiveGroups(ctx context.Context) (map[string]bool, error) {
	groups, err := c.admin.ListGroups(ctx)
	active := map[string]bool{}
	for name, g := range groups {
		active[name] = g.State != "Empty" && g.State != "Dead"
	}
	return active, err
}

// GroupOffsets implements [Kafka].
func (c *Client) GroupOffsets(ctx context.Context, group attachplan.Group) (map[Partition]int64, error) {
	if group.Share {
		return c.shareGroupOffsets(ctx, group.Name)
	}

	fetched, err := c.admin.FetchOffsets(ctx, group.Name)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil, nil
	}
	offsets := map[Partition]int64{}
	fetched.Each(func(o kadm.OffsetResponse) {
		err = cmp.Or(err, o.Err)
		if o.At >= 0 {
			offsets[Partition{o.Topic, o.Partition}] = o.At
		}
	})
	return offsets, classify(err)
}

// CommitOffsets implements [Kafka].
func (c *Client) CommitOffsets(ctx context.Context, group attachplan.Group, offsets []attachplan.GroupOffset) error {
	var commit kadm.Offsets
	for _, o := range offsets {
		commit.Add(kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.Offset, LeaderEpoch: -1, Metadata: o.Metadata})
	}
	if group.Share {
		return c.alterShareGroupOffsets(ctx, group.Name, commit)
	}

	// The coordinator accepts a commit without a member id only for a group without members.
	err := c.admin.CommitAllOffsets(ctx, group.Name, commit)
	if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.RebalanceInProgress) ||
		errors.Is(err, kerr.IllegalGeneration) {
		return ErrGroupActive
	}
	return classify(err)
}

// oneBroker sends requests to a single broker, and retries them after connection errors.
type oneBroker struct{ *kgo.Broker }

func (b oneBroker) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return b.RetriableRequest(ctx, req)
}

func (c *Client) broker(node int32) oneBroker { return oneBroker{c.raw.Broker(int(node))} }

func byTopic(partitions []Partition) map[string][]int32 {
	numbers := map[string][]int32{}
	for _, p := range partitions {
		numbers[p.Topic] = append(numbers[p.Topic], p.Number)
	}
	return numbers
}
