package realign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
)

// Cluster is the part of Kafka's API that the package uses. Its methods are called in parallel.
type Cluster interface {
	// describe returns a broker's view of a topic. The topic "" stands for all.
	describe(ctx context.Context, broker int32, topic string) (*metadata, error)
	// settings returns the settings of a topic with the defaults of a broker.
	settings(ctx context.Context, broker int32, topic string) (settings, error)
	directory(ctx context.Context, broker int32, p *partition) (directory, error)
	// assign starts a reassignment, or cancels it if replicas is nil.
	assign(ctx context.Context, p *partition, replicas []int32) error
}

const anyBroker = -1

type metadata struct {
	cluster    string
	partitions map[string]*partition // by name
}

type partition struct {
	topic, topicID   string
	number, leader   int32
	replicas, isr    []int32 // replicas includes adding and removing
	adding, removing []int32
	racks            map[int32]string // of all running brokers
}

func (p *partition) name() string { return fmt.Sprint(p.topic, "-", p.number) }

func (p *partition) moving() bool { return len(p.adding)+len(p.removing) > 0 }

// without returns a copy of brokers that lacks some.
func without(brokers []int32, others ...int32) []int32 {
	return slices.DeleteFunc(slices.Clone(brokers), func(b int32) bool { return slices.Contains(others, b) })
}

type settings struct {
	values   map[string]string
	before39 bool // the broker runs Kafka 3.8 or older
}

func (s settings) number(key string) int64 {
	n, _ := strconv.ParseInt(s.values[key], 10, 64) // the broker has validated it
	return n
}

// directory is what a broker's log directories have of a partition.
type directory struct {
	exists, future bool
	size           int64
	acceptsNew     bool // a log directory is online, and not cordoned
}

// Client is a connection to a real [Cluster].
type Client struct{ raw *kgo.Client }

// Connect takes the arguments of --bootstrap-server and --command-config. It sends no request.
func Connect(bootstrap, commandConfig string) (*Client, error) {
	raw, err := kafkaclient.New(bootstrap, commandConfig)
	return &Client{raw}, err
}

// Close closes the connections.
func (c *Client) Close() { c.raw.Close() }

// request sends a request to one broker, and retries it if the connection fails.
func request[R kmsg.Response](ctx context.Context, c *Client, broker int32, req kmsg.Request) (r R, err error) {
	send, receiver := c.raw.Request, "Kafka"
	if broker != anyBroker {
		send, receiver = c.raw.Broker(int(broker)).RetriableRequest, fmt.Sprint("broker ", broker)
	}
	resp, err := send(ctx, req)
	if err != nil {
		return r, fmt.Errorf("send %s to %s: %w", kmsg.NameForKey(req.Key()), receiver, err)
	}
	return resp.(R), nil
}

func (c *Client) describe(ctx context.Context, broker int32, topic string) (*metadata, error) {
	req := kmsg.NewPtrMetadataRequest()
	if topic != "" {
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	}
	resp, err := request[*kmsg.MetadataResponse](ctx, c, broker, req)
	if err != nil {
		return nil, err
	}
	cluster, err := kafkaclient.ClusterID(resp)
	if err != nil {
		return nil, fmt.Errorf("%w; check --bootstrap-server", err)
	}
	m := &metadata{cluster, map[string]*partition{}}
	racks := map[int32]string{}
	for _, b := range resp.Brokers {
		racks[b.NodeID] = kafkaclient.String(b.Rack)
	}
	for _, t := range resp.Topics {
		name, id := kafkaclient.String(t.Topic), kafka.FormatID(t.TopicID)
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return nil, fmt.Errorf("describe the topic %s: %w", name, err)
		}
		for _, one := range t.Partitions {
			p := &partition{
				topic: name, topicID: id, number: one.Partition,
				leader: one.Leader, replicas: one.Replicas, isr: one.ISR, racks: racks,
			}
			m.partitions[p.name()] = p
		}
	}
	return m, c.addReassignments(ctx, m)
}

// addReassignments asks the controller, whose view is newer than a broker's.
func (c *Client) addReassignments(ctx context.Context, m *metadata) error {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, c.raw)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("list the reassignments: %w", err)
	}
	for _, t := range resp.Topics {
		for _, one := range t.Partitions {
			if p := m.partitions[fmt.Sprint(t.Topic, "-", one.Partition)]; p != nil {
				p.replicas, p.adding, p.removing = one.Replicas, one.AddingReplicas, one.RemovingReplicas
			}
		}
	}
	return nil
}

func (c *Client) settings(ctx context.Context, broker int32, topic string) (settings, error) {
	s := settings{values: map[string]string{}}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
	}
	resp, err := request[*kmsg.DescribeConfigsResponse](ctx, c, broker, req)
	if err != nil {
		return s, err
	}
	for _, r := range resp.Resources {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return s, fmt.Errorf("describe the settings of %s: %w", topic, err)
		}
		for _, config := range r.Configs {
			s.values[config.Name] = kafkaclient.String(config.Value)
		}
	}
	hello := kmsg.NewPtrApiVersionsRequest()
	hello.ClientSoftwareName, hello.ClientSoftwareVersion = "tierfs", "unknown" // a broker requires both
	versions, err := request[*kmsg.ApiVersionsResponse](ctx, c, broker, hello)
	if err != nil {
		return s, err
	}
	const fetchOf39 = 17 // the version of Fetch that Kafka 3.9 has added
	s.before39 = slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == kmsg.Fetch.Int16() && k.MaxVersion < fetchOf39
	})
	return s, kerr.ErrorForCode(versions.ErrorCode)
}

func (c *Client) directory(ctx context.Context, broker int32, p *partition) (d directory, err error) {
	dirs, err := kadm.NewClient(c.raw).DescribeBrokerLogDirs(ctx, broker, kadm.TopicsSet{p.topic: {p.number: {}}})
	if err != nil {
		return d, fmt.Errorf("describe the log directories of broker %d: %w", broker, err)
	}
	for _, dir := range dirs {
		d.acceptsNew = d.acceptsNew || (dir.Err == nil && !dir.IsCordoned)
		if one, ok := dir.Topics.Lookup(p.topic, p.number); ok {
			d.exists = true
			d.future = d.future || one.IsFuture
			d.size = max(d.size, one.Size)
		}
	}
	return d, nil
}

func (c *Client) assign(ctx context.Context, p *partition, replicas []int32) error {
	req := kadm.AlterPartitionAssignmentsReq{p.topic: {p.number: replicas}}
	resp, err := kadm.NewClient(c.raw).AlterPartitionAssignments(ctx, req)
	err = cmp.Or(err, resp.Error())
	if err != nil && !errors.Is(err, kerr.NoReassignmentInProgress) {
		return fmt.Errorf("assign the brokers %v: %w %s", replicas, err, resp[p.topic][p.number].ErrMessage)
	}
	return nil
}
