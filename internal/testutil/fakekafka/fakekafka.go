// Package fakekafka runs an in-process imitation of a Kafka cluster, for tests of what a mount does
// with the settings of topics.
package fakekafka

import (
	"net/netip"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// Start starts a cluster on loopback, and returns its address. It creates one topic for each entry
// of retentionMs, with that retention.ms.
func Start(t testing.TB, clusterID string, retentionMs map[string]string) string {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ClusterID(clusterID))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for topic, ms := range retentionMs {
		_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": &ms}, topic)
		if err != nil {
			t.Fatal(err)
		}
	}
	return cluster.ListenAddrs()[0]
}

// StartReadReplica starts a server on loopback whose metadata is like that of `tierfs serve` without
// topics, and returns its address.
func StartReadReplica(t testing.TB, clusterID string) string {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ClusterID(clusterID))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)

	address := netip.MustParseAddrPort(cluster.ListenAddrs()[0])
	broker := kmsg.MetadataResponseBroker{Host: address.Addr().String(), Port: int32(address.Port()), Rack: new(kafka.ReadReplicaRack)}
	cluster.ControlKey(kmsg.Metadata.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		resp.ClusterID, resp.Brokers = &clusterID, []kmsg.MetadataResponseBroker{broker}
		return resp, nil, true
	})
	return address.String()
}

// StartDenying starts a cluster on loopback whose client may not describe a topic, and returns its
// address. Like Kafka, it reports the denial only if a request names the topic.
func StartDenying(t testing.TB, clusterID, topic string) string {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ClusterID(clusterID))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)

	cluster.ControlKey(kmsg.Metadata.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		resp.ClusterID = &clusterID
		resp.Topics = []kmsg.MetadataResponseTopic{{Topic: &topic, ErrorCode: kerr.TopicAuthorizationFailed.Code}}
		return resp, nil, len(req.(*kmsg.MetadataRequest).Topics) > 0
	})
	return cluster.ListenAddrs()[0]
}
