package wire

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFetchIsEncodedLikeKmsg(t *testing.T) {
	large := bytes.Repeat([]byte{1}, minUncopied)
	var partitions []kmsg.FetchResponseTopicPartition
	for i, batches := range [][]byte{large, nil, {}, {2, 3}, large, large} {
		partitions = append(partitions, kmsg.FetchResponseTopicPartition{
			Partition: int32(i), ErrorCode: 4, HighWatermark: 5, LastStableOffset: 6, LogStartOffset: 7, PreferredReadReplica: 8, RecordBatches: batches,
		})
		partitions[i].DivergingEpoch.Default()
		partitions[i].CurrentLeader.Default()
		partitions[i].SnapshotID.Default()
	}
	partitions[0].AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 9, FirstOffset: 10}, {ProducerID: 11}}
	topics := []kmsg.FetchResponseTopic{{Topic: "a", Partitions: partitions}, {Topic: "b", TopicID: [16]byte{15}}, {Topic: "c", Partitions: partitions[:4]}}

	for version := int16(4); version <= 18; version++ {
		response := &kmsg.FetchResponse{Version: version, ThrottleMillis: 12, ErrorCode: 13, SessionID: 14, Topics: topics}
		parts := appendFetch([]byte("header"), response)
		if !bytes.Equal(bytes.Join(parts, nil), response.AppendTo([]byte("header"))) {
			t.Errorf("version %d differs", version)
		}
		if &parts[1][0] != &large[0] {
			t.Errorf("version %d has copied the batches", version)
		}
	}
}
