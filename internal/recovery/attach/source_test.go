package attach

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

const (
	ordersID = catalogtest.TopicID
	usersID  = "AAAAAAAAAAAAAAAAAAAAAg"
	otherID  = "AAAAAAAAAAAAAAAAAAAAAw"
)

// lostCluster is the store of a cluster with two dead brokers and these partitions:
//
//	orders-0  offsets 5 to 29
//	orders-1  offsets 0 to 19, with a transaction that is open since offset 17
//	orders-2  no records
//	users-0   offsets 0 to 9, compacted by its settings
type lostCluster struct {
	*catalogtest.Bucket
	brokers []*catalogtest.Replica
	state   *clusterstate.State // nil saves none
}

func newLostCluster(t *testing.T) *lostCluster {
	s := &lostCluster{Bucket: catalogtest.New(t)}
	for node, name := range []string{"a", "b"} {
		r := s.Replica(name, node, time.Hour)
		r.Files[bucket.LogStartFile] = []byte("0\n1\norders 0 5\n")
		r.Log("orders-0").Upload(0, 10, 20, 30).Snapshot = catalogtest.EmptySnapshot()
		r.Log("orders-1").Upload(0, 10, 20).Snapshot = snapshotWithTransaction(42, 17)
		r.Log("orders-2")
		r.Topic = usersID
		r.Log("users-0").Upload(0, 10).Snapshot = catalogtest.EmptySnapshot()
		s.brokers = append(s.brokers, r)
	}
	effective := func(configs map[string]string) map[string]string {
		all := map[string]string{cleanupPolicy: "delete", retentionMs: "9000000000000", retentionBytes: "-1", "delete.retention.ms": "5", "flush.ms": "1"}
		maps.Copy(all, configs)
		return all
	}
	orders := map[string]string{minISR: "2", "segment.bytes": "2000000", "leader.replication.throttled.replicas": "0:1"}
	users := map[string]string{cleanupPolicy: "compact"}
	s.state = &clusterstate.State{
		Cluster: catalogtest.Cluster, Captured: time.Now(),
		Topics: []clusterstate.Topic{
			{Name: "orders", ID: ordersID, Partitions: 3, Replicas: 2, Configs: orders, Effective: effective(orders)},
			{Name: "users", ID: usersID, Partitions: 1, Replicas: 2, Configs: users, Effective: effective(users)},
		},
		Groups: []clusterstate.Group{
			{Name: "billing", Offsets: []clusterstate.Offset{{TopicID: ordersID, Partition: 0, Offset: 2}, {TopicID: ordersID, Partition: 1, Offset: 26}}},
			{Name: "mail", Offsets: []clusterstate.Offset{{TopicID: usersID, Offset: 4}, {TopicID: otherID, Offset: 1}}},
		},
		ACLs: []clusterstate.ACL{
			allow("TOPIC", "PREFIXED", "ord"), allow("TOPIC", "LITERAL", "users"), allow("GROUP", "LITERAL", "billing"),
			allow("TRANSACTIONAL_ID", "LITERAL", "tx"), allow("CLUSTER", "LITERAL", "kafka-cluster"),
		},
		Quotas: []clusterstate.Quota{{Entity: []clusterstate.Entity{{Type: "client-id"}}, Values: map[string]float64{"producer_byte_rate": 1e6}}},
	}
	return s
}

func allow(resourceType, pattern, name string) clusterstate.ACL {
	return clusterstate.ACL{ResourceType: resourceType, ResourceName: name, PatternType: pattern, Principal: "User:a", Host: "*", Operation: "READ", Permission: "ALLOW"}
}

// options stores the manifests and the state, and returns the options that attach everything, including
// the transaction that no recovery point has.
func (s *lostCluster) options(t *testing.T) Options {
	for _, r := range s.brokers {
		r.PutManifests()
	}
	if s.state != nil {
		must(0, clusterstate.Write(t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, "a", s.state))
	}
	return Options{Source: Store{bucket.Plain(s.Bucket), "s3://bucket/p", catalogtest.Prefix, catalogtest.Prefix}, SplitTransactions: true}
}

func snapshotWithTransaction(producer, first uint64) []byte {
	body := binary.BigEndian.AppendUint64([]byte{0, 0, 0, 1}, producer)
	body = binary.BigEndian.AppendUint64(append(body, make([]byte, 30)...), first)
	return append(binary.BigEndian.AppendUint32([]byte{0, 1}, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli))), body...)
}
