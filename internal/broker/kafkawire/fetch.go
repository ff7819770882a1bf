package kafkawire

import (
	"net"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// minUncopied is the size in bytes from which a partition's batches are worth a write of their own.
const minUncopied = 32 << 10

// appendFetch encodes a response of version 4 to 11 as package kmsg does. Its result refers to large
// batches instead of copying them.
func appendFetch(b []byte, r *kmsg.FetchResponse) (parts net.Buffers) {
	b = kbin.AppendInt32(b, r.ThrottleMillis)
	if r.Version >= 7 {
		b = kbin.AppendInt16(b, r.ErrorCode)
		b = kbin.AppendInt32(b, r.SessionID)
	}

	b = kbin.AppendArrayLen(b, len(r.Topics))
	for _, t := range r.Topics {
		b = kbin.AppendString(b, t.Topic)
		b = kbin.AppendArrayLen(b, len(t.Partitions))

		for _, p := range t.Partitions {
			b = appendPartitionHeader(b, &p, r.Version)
			if len(p.RecordBatches) < minUncopied {
				b = kbin.AppendNullableBytes(b, p.RecordBatches)
				continue
			}

			b = kbin.AppendInt32(b, int32(len(p.RecordBatches)))
			parts = append(parts, b, p.RecordBatches)
			b = nil
		}
	}
	return append(parts, b)
}

// appendPartitionHeader encodes the fields before a partition's batches.
func appendPartitionHeader(b []byte, p *kmsg.FetchResponseTopicPartition, version int16) []byte {
	b = kbin.AppendInt32(b, p.Partition)
	b = kbin.AppendInt16(b, p.ErrorCode)
	b = kbin.AppendInt64(b, p.HighWatermark)
	b = kbin.AppendInt64(b, p.LastStableOffset)
	if version >= 5 {
		b = kbin.AppendInt64(b, p.LogStartOffset)
	}

	b = kbin.AppendNullableArrayLen(b, len(p.AbortedTransactions), p.AbortedTransactions == nil)
	for _, t := range p.AbortedTransactions {
		b = kbin.AppendInt64(b, t.ProducerID)
		b = kbin.AppendInt64(b, t.FirstOffset)
	}

	if version >= 11 {
		b = kbin.AppendInt32(b, p.PreferredReadReplica)
	}
	return b
}
