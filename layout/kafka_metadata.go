package layout

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/segment"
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
		for line := range strings.Lines(string(b)) {
			if id, ok := strings.CutPrefix(strings.TrimSpace(line), "topic_id: "); ok && topicName(id) {
				metadata[TopicIDKey] = id
			}
		}
	}
	if b, err := read(leaderEpochFile); err == nil {
		if epochs := kafkaEpochs(string(b), start, end); epochs != "" && len(epochs) <= maxEpochs {
			metadata[LeaderEpochKey] = epochs
		}
	}
	return metadata
}

// kafkaEpochs returns the leader epochs that have records in a segment. file is the content of the
// leader epoch checkpoint: a line with the version (0), a line with the number of entries, and a
// line "EPOCH FIRST_OFFSET" for each entry, in ascending order. The result is "" for any other
// content.
func kafkaEpochs(file string, start, end uint64) string {
	lines := strings.Split(strings.TrimSpace(file), "\n")
	if len(lines) < 3 || lines[0] != "0" || lines[1] != strconv.Itoa(len(lines)-2) {
		return ""
	}
	var out []string
	for _, line := range lines[2:] {
		epoch, first, _ := strings.Cut(line, " ")
		offset, err := strconv.ParseUint(first, 10, 64)
		if err != nil || !decimal(epoch) {
			return ""
		}
		if offset <= start {
			out = nil // the earlier epochs end before the segment
		}
		if offset <= end {
			out = append(out, epoch+":"+first)
		}
	}
	return strings.Join(out, ",")
}

func kafkaPartitionFiles(next uint64) []string {
	return []string{partitionMetadataFile, leaderEpochFile, fmt.Sprint(segment.FormatBaseOffset(next), ".snapshot")}
}

// kafkaCluster reads the id of the cluster from the file that `kafka-storage.sh format` writes.
func kafkaCluster(read ReadFile) string { return ReadMeta(read)["cluster.id"] }
