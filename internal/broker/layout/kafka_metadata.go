package layout

import (
	"fmt"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

const (
	partitionMetadataFile = "partition.metadata"      // PartitionMetadataFile, KIP-516
	leaderEpochFile       = "leader-epoch-checkpoint" // LeaderEpochCheckpointFile, KIP-101

	// maxEpochs is the maximum size in bytes of one segment's encoded leader epochs. S3 limits an
	// object's metadata to 2 KiB in total.
	maxEpochs = 1000
)

// The keys in the result of SegmentMetadata.
const (
	TopicIDKey = "topicid" // the id as written in partition.metadata
	// LeaderEpochKey has a comma-separated EPOCH:FIRST_OFFSET pair for each leader epoch with
	// records in the segment.
	LeaderEpochKey = "leaderepochs"
)

// kafkaSegmentMetadata omits the leader epochs if there are too many. Readers then take the epochs
// from the batches, as they do for older objects without this metadata.
func kafkaSegmentMetadata(read ReadFile, start, end uint64) map[string]string {
	metadata := map[string]string{}
	if b, err := read(partitionMetadataFile); err == nil {
		if id := kafka.TopicID(b); kafka.ValidTopic(id) {
			metadata[TopicIDKey] = id
		}
	}
	if b, err := read(leaderEpochFile); err == nil {
		epochs, _ := kafka.ParseEpochs(b) // a damaged file has none
		list := kafka.FormatEpochList(epochs.Between(start, end))
		if list != "" && len(list) <= maxEpochs {
			metadata[LeaderEpochKey] = list
		}
	}
	return metadata
}

func kafkaPartitionFiles(next uint64) []string {
	return []string{partitionMetadataFile, leaderEpochFile, fmt.Sprint(segment.FormatBaseOffset(next), ".snapshot")}
}

// kafkaCluster reads the id of the cluster from the file that `kafka-storage.sh format` writes.
func kafkaCluster(read ReadFile) string { return kafka.ReadMeta(read)["cluster.id"] }
