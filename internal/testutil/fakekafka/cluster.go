package fakekafka

import (
	"encoding/base64"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Cluster describes logs that the test keeps elsewhere, so that mounts can write recovery points.
// Every partition has a replica on each broker, and the node ids begin at 0.
type Cluster struct {
	t    testing.TB
	fake *kfake.Cluster
	net  *network // nil on loopback

	mu      sync.Mutex
	offsets map[string]Offsets // by the name of the partition's directory
}

// Offsets are what the leader of a partition reports.
type Offsets struct {
	Start, HighWatermark uint64
	LeaderEpoch          int32
}

// StartCluster starts a cluster of up to three brokers on loopback, which ends with the test.
func StartCluster(t testing.TB, clusterID string, brokers int) *Cluster {
	t.Helper()
	return startCluster(t, kfake.NumBrokers(brokers), kfake.ClusterID(clusterID))
}

func startCluster(t testing.TB, options ...kfake.Opt) *Cluster {
	t.Helper()
	fake, err := kfake.NewCluster(options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(fake.Close)

	c := &Cluster{t: t, fake: fake, offsets: map[string]Offsets{}}
	fake.ControlKey(kmsg.ListOffsets.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		return c.listOffsets(req.(*kmsg.ListOffsetsRequest)), nil, true
	})
	return c
}

// Address returns the address of a broker.
func (c *Cluster) Address() string { return c.fake.ListenAddrs()[0] }

// CreateTopic creates a topic whose leader is the first broker, and returns its id.
func (c *Cluster) CreateTopic(name string, partitions int32, configs map[string]string) string {
	c.t.Helper()
	err := c.fake.CreateTopic(name, partitions, configs)
	for p := range partitions {
		err = errors.Join(err, c.fake.MoveTopicPartition(name, p, 0))
	}
	if err != nil {
		c.t.Fatal(err)
	}

	id := c.fake.TopicInfo(name).TopicID
	if c.net != nil {
		id = c.net.replaceID(id)
	}
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// DeleteTopic deletes a topic.
func (c *Cluster) DeleteTopic(name string) {
	c.t.Helper()
	if err := c.fake.DeleteTopic(name); err != nil {
		c.t.Fatal(err)
	}
}

// SetOffsets changes what the cluster reports of a partition, such as "orders-0".
func (c *Cluster) SetOffsets(partition string, o Offsets) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.offsets[partition] = o
}

func (c *Cluster) listOffsets(req *kmsg.ListOffsetsRequest) kmsg.Response {
	const earliest = -2
	c.mu.Lock()
	defer c.mu.Unlock()

	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	for _, t := range req.Topics {
		topic := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			o := c.offsets[fmt.Sprint(t.Topic, "-", p.Partition)]
			one := kmsg.NewListOffsetsResponseTopicPartition()
			one.Partition, one.LeaderEpoch, one.Offset = p.Partition, o.LeaderEpoch, int64(o.HighWatermark)
			if p.Timestamp == earliest {
				one.Offset = int64(o.Start)
			}
			topic.Partitions = append(topic.Partitions, one)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
