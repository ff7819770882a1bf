package wire

import (
	"net"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// minUncopied is the size in bytes from which a partition's batches are worth a write of their own.
const minUncopied = 32 << 10

// appendFetch encodes a response from version 4 on as package kmsg does, but without tagged fields.
// Its result refers to large batches instead of copying them.
func appendFetch(b []byte, r *kmsg.FetchResponse) (parts net.Buffers) {
	e := fetchEncoding{r.Version, r.IsFlexible()}
	b = kbin.AppendInt32(b, r.ThrottleMillis)
	if r.Version >= 7 {
		b = kbin.AppendInt16(b, r.ErrorCode)
		b = kbin.AppendInt32(b, r.SessionID)
	}

	b = e.appendLength(b, len(r.Topics), false)
	for _, t := range r.Topics {
		b = e.appendTopic(b, &t)
		b = e.appendLength(b, len(t.Partitions), false)

		for _, p := range t.Partitions {
			b = e.appendPartitionHeader(b, &p)
			b = e.appendLength(b, len(p.RecordBatches), p.RecordBatches == nil)
			if len(p.RecordBatches) < minUncopied {
				b = append(b, p.RecordBatches...)
			} else {
				parts, b = append(parts, b, p.RecordBatches), nil
			}
			b = e.appendNoTags(b)
		}
		b = e.appendNoTags(b)
	}
	return append(parts, e.appendNoTags(b))
}

type fetchEncoding struct {
	version  int16
	flexible bool
}

// appendLength encodes the length of an array or of bytes.
func (e fetchEncoding) appendLength(b []byte, n int, isNull bool) []byte {
	if e.flexible {
		return kbin.AppendCompactNullableArrayLen(b, n, isNull)
	}
	return kbin.AppendNullableArrayLen(b, n, isNull)
}

func (e fetchEncoding) appendNoTags(b []byte) []byte {
	if e.flexible {
		return append(b, 0)
	}
	return b
}

func (e fetchEncoding) appendTopic(b []byte, t *kmsg.FetchResponseTopic) []byte {
	switch {
	case e.version >= 13:
		return kbin.AppendUuid(b, t.TopicID)
	case e.flexible:
		return kbin.AppendCompactString(b, t.Topic)
	}
	return kbin.AppendString(b, t.Topic)
}

// appendPartitionHeader encodes the fields before a partition's batches.
func (e fetchEncoding) appendPartitionHeader(b []byte, p *kmsg.FetchResponseTopicPartition) []byte {
	b = kbin.AppendInt32(b, p.Partition)
	b = kbin.AppendInt16(b, p.ErrorCode)
	b = kbin.AppendInt64(b, p.HighWatermark)
	b = kbin.AppendInt64(b, p.LastStableOffset)
	if e.version >= 5 {
		b = kbin.AppendInt64(b, p.LogStartOffset)
	}

	b = e.appendLength(b, len(p.AbortedTransactions), p.AbortedTransactions == nil)
	for _, t := range p.AbortedTransactions {
		b = kbin.AppendInt64(b, t.ProducerID)
		b = kbin.AppendInt64(b, t.FirstOffset)
		b = e.appendNoTags(b)
	}

	if e.version >= 11 {
		b = kbin.AppendInt32(b, p.PreferredReadReplica)
	}
	return b
}
