package kafkaapi

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
)

func TestPeersDivideTheWork(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		for number := range 4 {
			w.replica.Log(fmt.Sprint("t-", number)).Tail(0, 10)
		}
		w.store()

		w.server.Peers.All = []Address{{"a", 1}, {"b", 2}}
		for own := range int32(2) {
			w.server.Peers.Own = own
			c := w.start()
			described, fetched := c.metadata("t"), c.fetchAll("t", 0, 0, 0, 0)
			for i, p := range described.Topics[0].Partitions {
				// The assignment is fixed, because two versions may serve side by side.
				if want := int32(i % 2); p.Leader != want || len(described.Brokers) != 2 {
					t.Errorf("server %d names the leader %d of partition %d, among %+v", own, p.Leader, i, described.Brokers)
				}
				wantCode(t, "a fetch", fetched[i].ErrorCode, map[bool]*kerr.Error{false: kerr.NotLeaderForPartition}[p.Leader == own])
			}
			wantCode(t, "a commit", c.commit(1, ""), []*kerr.Error{nil, kerr.NotCoordinator}[own])
		}
	})
}

func TestClientGroupReadsThroughTwoServers(t *testing.T) {
	w := newRealWorld(t)
	for number := range 4 {
		w.replica.Log(fmt.Sprint("t-", number)).Upload(0, 10)
	}
	w.store()

	var listeners [2]net.Listener
	var served [2]atomic.Int64
	w.server.Peers.All = make([]Address, 2)
	for i := range listeners {
		listeners[i], w.server.Peers.All[i] = listen(t)
	}
	for i, l := range listeners {
		w.server.Peers.Own = int32(i)
		w.server.Served = func(_ string, bytes int) { served[i].Add(int64(bytes)) }
		w.serve(l)
	}

	got := newMember(t, listeners[1].Addr().String()).take(t, 40)
	slices.Sort(got)
	if len(slices.Compact(got)) != 40 || served[0].Load() == 0 || served[1].Load() == 0 {
		t.Errorf("got %v, with %d and %d bytes from the servers", got, served[0].Load(), served[1].Load())
	}
}

func TestReadReplicaIsRecognized(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		c := w.start()

		for _, topics := range [][]kmsg.MetadataRequestTopic{nil, {}} { // all, and none
			response := ask[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Topics: topics})
			if _, err := kafkaclient.ClusterID(response); !errors.Is(err, kafkaclient.ErrReadReplica) {
				t.Errorf("got %v for %+v", err, response.Brokers)
			}
		}
	})
}

func TestDescribeCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		c := w.start()
		want := ask[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{})

		request := &kmsg.DescribeClusterRequest{EndpointType: 1, IncludeClusterAuthorizedOperations: true}
		got := ask[*kmsg.DescribeClusterResponse](c, request)
		if got.ClusterID != *want.ClusterID || len(got.Brokers) != 1 || got.Brokers[0].Port != want.Brokers[0].Port {
			t.Errorf("got %+v, but the metadata is %+v", got, want)
		}
		if ops := got.ClusterAuthorizedOperations; ops&(1<<kmsg.ACLOperationDescribe) == 0 || ops&(1<<kmsg.ACLOperationAlter) != 0 {
			t.Errorf("the authorized operations are %b", ops)
		}

		request.EndpointType = 2
		wantCode(t, "the controllers", ask[*kmsg.DescribeClusterResponse](c, request).ErrorCode, kerr.MismatchedEndpointType)
	})
}
