package replicaseed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

const (
	// nextServerDelay is how long a bootstrap server may be silent before the next one is asked too.
	nextServerDelay = time.Second
	// ownBrokerBackoff is the delay before the volume's broker is tried again.
	ownBrokerBackoff = 500 * time.Millisecond
)

// A connection leads to the volume's own broker, because another one may lag behind it. While that
// broker is fenced, it leads to another one. It must not be used in parallel.
type connection struct {
	bootstrap, commandConfig string
	options                  []kgo.Opt
	root                     int // the backing directory
	log                      *slog.Logger
	connector                *kafkaclient.Connector // shared by all connections

	client  *kgo.Client // nil while closed; its only seed broker gets all requests
	address string      // of that broker
}

// newConnection returns a closed connection. Its copies share the connector.
func newConnection(o Options) connection {
	return connection{
		bootstrap: o.Bootstrap, commandConfig: o.CommandConfig, options: o.Client,
		root: o.Volume.Disk.Root, log: o.Log, connector: new(kafkaclient.Connector),
	}
}

// A view is a metadata response, reduced to the replicas of the volume's broker.
type view struct {
	address  string                // of the volume's broker; empty if it is fenced
	replicas map[string]assignment // by directory name
	errors   map[string]error      // by topic

	node      int32
	zooKeeper bool                  // see zookeeper.go
	elsewhere map[string]assignment // the other partitions; empty without ZooKeeper
}

// An assignment is a partition of which the volume's broker is a replica.
type assignment struct {
	topic, topicID string
	number         int32
	inSync         bool // the broker leads it, or is in its ISR
	leaderless     bool
	leader         int32
}

// lags reports whether the broker has to fetch the partition from another one.
func (a assignment) lags() bool { return !a.inSync && !a.leaderless }

// describe asks about the named topics, or about all if topics is nil.
//
// After a quick restart, a broker creates its directories while the cluster still lists its previous
// process, also in the ISRs. describe then waits until the broker responds or is fenced.
func (c *connection) describe(ctx context.Context, topics []string) (*view, error) {
	for {
		v, err := c.describeAnywhere(ctx, topics)
		if err != nil || v.address == "" || v.address == c.address {
			return v, err
		}
		own := c.dial(ctx, v.address, topics)
		if own.err == nil {
			c.close()
			c.client = own.client
			c.address = own.address
			return own.view, nil
		}
		select {
		case <-ctx.Done():
			return nil, own.err
		case <-time.After(ownBrokerBackoff):
		}
	}
}

// describeAnywhere uses the open connection, or else the first bootstrap server that responds.
func (c *connection) describeAnywhere(ctx context.Context, topics []string) (*view, error) {
	if c.client != nil {
		v, err := c.metadata(ctx, c.client, topics)
		if err == nil {
			return v, nil
		}
		c.close()
	}
	addresses, err := kafka.ParseAddresses(c.bootstrap)
	if err != nil {
		return nil, err
	}
	first := c.dialAny(ctx, addresses, topics)
	c.client = first.client
	c.address = first.address
	return first.view, first.err
}

// dialed is a new client with its first response, or an error.
type dialed struct {
	client  *kgo.Client
	address string
	view    *view
	err     error
}

// dialAny returns the first success, or all errors.
func (c *connection) dialAny(ctx context.Context, addresses, topics []string) dialed {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan dialed, len(addresses))
	var dials sync.WaitGroup
	defer func() {
		cancel()
		dials.Wait()
		close(results)
		for late := range results {
			if late.client != nil {
				late.client.Close()
			}
		}
	}()
	var failures []error
	for next := 0; len(failures) < len(addresses); next++ {
		if next < len(addresses) {
			address := addresses[next]
			dials.Go(func() { results <- c.dial(ctx, address, topics) })
		}
		select {
		case r := <-results:
			if r.err == nil {
				return r
			}
			failures = append(failures, r.err)
		case <-time.After(nextServerDelay):
		}
	}
	return dialed{err: errors.Join(failures...)}
}

// dial creates a new client, which therefore uses renewed certificates and passwords.
func (c *connection) dial(ctx context.Context, address string, topics []string) dialed {
	client, err := c.connector.New(address, c.commandConfig, c.options...)
	if err != nil {
		return dialed{err: err}
	}
	v, err := c.metadata(ctx, client, topics)
	if err != nil {
		client.Close()
		return dialed{err: fmt.Errorf("%s: %w", address, err)}
	}
	return dialed{client: client, address: address, view: v}
}

func (c *connection) close() {
	if c.client != nil {
		c.client.Close()
		c.client = nil
	}
}

// metadata sends one request, which never creates a topic.
func (c *connection) metadata(ctx context.Context, client *kgo.Client, topics []string) (*view, error) {
	read := func(name string) ([]byte, error) { return disk.ReadSmallFile(c.root, name) }
	meta := kafka.ReadMeta(read)
	node, err := strconv.ParseInt(kafka.NodeOf(meta), 10, 32)
	if err != nil {
		return nil, errors.New("the directory has no meta.properties with a node id")
	}
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	c.log.Debug("requesting metadata for automatic seeding", "topics", len(topics))
	resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	id, err := kafkaclient.ClusterID(resp)
	if err != nil {
		return nil, err
	}
	if id != meta["cluster.id"] {
		return nil, fmt.Errorf("its cluster id is %q, and meta.properties has %q", id, meta["cluster.id"])
	}
	return viewOf(resp, int32(node), meta["broker.id"] != ""), nil
}

func viewOf(resp *kmsg.MetadataResponse, node int32, zooKeeper bool) *view {
	v := &view{
		replicas: map[string]assignment{}, errors: map[string]error{},
		node: node, zooKeeper: zooKeeper, elsewhere: map[string]assignment{},
	}
	for _, b := range resp.Brokers {
		if b.NodeID == node {
			v.address = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
		}
	}
	for _, t := range resp.Topics {
		topic := kafkaclient.String(t.Topic)
		err := kerr.ErrorForCode(t.ErrorCode)
		if err == nil && t.TopicID == [16]byte{} {
			err = errors.New("it has no id, which Kafka assigns from version 2.8 on")
		}
		if err != nil {
			v.errors[topic] = fmt.Errorf("topic %s: %w", topic, err)
			continue
		}
		id := kafka.FormatID(t.TopicID)
		for _, p := range t.Partitions {
			inSync := p.Leader == node || slices.Contains(p.ISR, node)
			a := assignment{
				topic: topic, topicID: id, number: p.Partition,
				inSync: inSync, leaderless: p.Leader < 0, leader: p.Leader,
			}
			if slices.Contains(p.Replicas, node) {
				v.replicas[fmt.Sprint(topic, "-", p.Partition)] = a
			} else if zooKeeper {
				v.elsewhere[fmt.Sprint(topic, "-", p.Partition)] = a
			}
		}
	}
	return v
}

// cleanup is the cleanup policy of a topic, unless err is set.
type cleanup struct {
	compacted       bool
	deleteRetention time.Duration
	remoteStorage   bool // Kafka's own tiered storage is on
	err             error
}

// cleanups reads the cleanup policy of each topic. It must follow a successful describe.
func (c *connection) cleanups(ctx context.Context, topics []string) (map[string]cleanup, error) {
	const policyKey, retentionKey, remoteKey = "cleanup.policy", "delete.retention.ms", "remote.storage.enable"
	all := map[string]cleanup{}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range topics {
		all[name] = cleanup{err: errors.New("the response omits the topic")}
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: []string{policyKey, retentionKey, remoteKey},
		})
	}
	resp, err := req.RequestWith(ctx, c.client.SeedBrokers()[0])
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		values := map[string]string{}
		for _, config := range r.Configs {
			values[config.Name] = kafkaclient.String(config.Value)
		}
		ms, err := strconv.ParseInt(values[retentionKey], 10, 64)
		const longest = 100 * 365 * 24 * time.Hour // prevents an overflow
		all[r.ResourceName] = cleanup{
			compacted:       strings.Contains(values[policyKey], "compact"),
			deleteRetention: time.Duration(min(ms, longest.Milliseconds())) * time.Millisecond,
			remoteStorage:   strings.EqualFold(values[remoteKey], "true"),
			err:             cmp.Or(kerr.ErrorForCode(r.ErrorCode), err),
		}
	}
	return all, nil
}
