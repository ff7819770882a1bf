package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// verifyTimeout is how long Verify waits for the servers.
const verifyTimeout = 10 * time.Second

// ErrReadReplica reports a connection to `tierfs serve` where a cluster is needed.
var ErrReadReplica = errors.New("the server is a read replica (`tierfs serve`), not a Kafka cluster")

// ErrOtherCluster reports a server whose cluster id is not that of the log directory.
var ErrOtherCluster = errors.New("belongs to another cluster")

// ClusterID returns the id of the cluster that has sent a response, or [ErrReadReplica]. A read
// replica has the id of its cluster, but neither its current topics nor its groups.
func ClusterID(resp *kmsg.MetadataResponse) (string, error) {
	for _, b := range resp.Brokers {
		if String(b.Rack) == kafka.ReadReplicaRack {
			return "", ErrReadReplica
		}
	}
	return String(resp.ClusterID), nil
}

// Verify sends a request to each bootstrap server, and returns the errors of those that do not
// respond. It fails if none responds, or if one is a read replica or belongs to another cluster.
// cluster is "" if the id is unknown.
func Verify(ctx context.Context, bootstrap, file, cluster string) (silent []error, _ error) {
	servers, err := kafka.ParseAddresses(bootstrap)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	var (
		connector Connector
		requests  sync.WaitGroup
	)
	ids := make([]string, len(servers))
	errs := make([]error, len(servers))
	for i, server := range servers {
		requests.Go(func() { ids[i], errs[i] = connector.clusterID(ctx, server, file) })
	}
	requests.Wait()

	for i, server := range servers {
		switch {
		case errors.Is(errs[i], ErrReadReplica):
			return nil, fmt.Errorf("%s: %w", server, errs[i])
		case errs[i] != nil:
			silent = append(silent, fmt.Errorf("the broker at %s does not respond: %w", server, errs[i]))
		case cluster != "" && ids[i] != cluster:
			return nil, fmt.Errorf("%s %w: its id is %q, and meta.properties has %q", server, ErrOtherCluster, ids[i], cluster)
		}
	}
	if len(silent) == len(servers) {
		return nil, errors.Join(silent...)
	}
	return silent, nil
}

// clusterID requests the id of one server's cluster.
func (c *Connector) clusterID(ctx context.Context, server, file string) (string, error) {
	client, err := c.New(server, file, kgo.RequestRetries(1))
	if err != nil {
		return "", err
	}
	defer client.Close()

	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would request all topics
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return "", err
	}
	return ClusterID(resp)
}
