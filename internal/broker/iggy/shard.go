package iggy

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/twmb/murmur3"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// ShardPrefix begins the name of each shard, which is a thread of the server. A starting shard loads its partitions
// one after the other, in the order of their namespaces.
const ShardPrefix = "shard-"

// Namespace returns the number that stands for a partition in the server.
func Namespace(p layout.Partition) uint64 {
	const streamShift, topicShift = 32, 20
	number := func(decimal string) uint64 {
		n, _ := strconv.ParseUint(decimal, 10, 32) // the layout has checked the digits
		return n
	}
	stream, topic, _ := strings.Cut(p.Topic, "/")
	return number(stream)<<streamShift | number(topic)<<topicShift | number(p.Number)
}

// ShardOf returns the shard that has a namespace (core/shard/src/shards_table.rs in apache/iggy).
func ShardOf(namespace uint64, shards int) int {
	hash := murmur3.Sum32(binary.LittleEndian.AppendUint64(nil, namespace))
	return int(hash>>16) % shards
}
