package kafkaapi

import (
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/serve/follow"
)

// coordinatorID is the node id of the server that coordinates all groups.
const coordinatorID = 0

// Address is where clients reach a server.
type Address struct {
	Host string
	Port int32
}

// Peers are the servers that share the work. They never talk to each other, so each must have the same
// list. A server's node id is its index.
type Peers struct {
	All []Address
	Own int32
}

// Coordinates reports whether this server has the groups.
func (p Peers) Coordinates() bool { return p.Own == coordinatorID }

// leader returns the node id of the server for a partition. The partitions of a topic go to the servers
// in turn. Versions of tierfs that serve side by side must agree on this function.
func (p Peers) leader(partition *follow.Partition) int32 {
	first := uint64(crc32.ChecksumIEEE([]byte(partition.Topic)))
	return int32((first + uint64(partition.Number)) % uint64(len(p.All)))
}

func (p Peers) brokers() (brokers []kmsg.MetadataResponseBroker) {
	for id, address := range p.All {
		brokers = append(brokers, kmsg.MetadataResponseBroker{
			NodeID: int32(id), Host: address.Host, Port: address.Port, Rack: new(kafka.ReadReplicaRack),
		})
	}
	return brokers
}
