package cat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/human"
)

// This file uses franz-go's codecs and wire types, but not kgo.ProcessFetchPartition. That function
// drops the records after a malformed one without an error, overflows timestamps after the year
// 2262, and allocates up to 25 times the size of a batch.

const noTimestamp = -1

// errMalformed reports a batch that has the right checksum, but invalid content.
var errMalformed = errors.New("the batch is malformed")

// tooLargeError reports a batch that exceeds the limit, as stored or decompressed.
type tooLargeError struct{ limit int }

func (e tooLargeError) Error() string {
	return fmt.Sprintf("a batch has more than %s; --max-batch-size raises the limit", human.Size(int64(e.limit)))
}

// record is a decoded record. A nil key or value is null. The slices are valid only until the
// function to which the record is passed returns.
type record struct {
	offset     uint64
	timestamp  int64 // in milliseconds
	key, value []byte
	headers    []byte // in the broker's encoding; without the count for Kafka
	id         []byte // of an Iggy message; nil for Kafka
}

// inflater decompresses batches up to a size. Its methods may be called in parallel.
type inflater struct {
	codecs  kgo.Decompressor
	zstd    *zstd.Decoder // has no goroutines, so it needs no closing
	limit   int
	buffers sync.Pool // of *[]byte
}

func newInflater(limit int) (*inflater, error) {
	// Only a client builds a decompressor with a limit. This one cannot connect.
	noDial := func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	f := &inflater{limit: limit}
	client, err := kgo.NewClient(kgo.MaxDecompressBatchBytes(limit),
		kgo.WithPools(f), kgo.Dialer(noDial), kgo.DisableClientMetrics())
	if err != nil {
		return nil, err
	}
	defer client.Close()
	f.codecs = client.OptValue(kgo.WithDecompressor).(kgo.Decompressor)

	f.zstd, err = zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderConcurrency(0))
	return f, err
}

// GetDecompressBytes implements kgo.PoolDecompressBytes.
func (f *inflater) GetDecompressBytes([]byte, kgo.CompressionCodecType) []byte {
	if b, ok := f.buffers.Get().(*[]byte); ok {
		return *b
	}
	return nil
}

// PutDecompressBytes implements kgo.PoolDecompressBytes.
func (f *inflater) PutDecompressBytes(b []byte) { f.buffers.Put(&b) }

// inflate calls use with the decompressed data.
func (f *inflater) inflate(data []byte, codec int, use func([]byte) error) error {
	if codec == 0 {
		return use(data)
	}
	plain, err := f.decompress(data, kgo.CompressionCodecType(codec))
	if errors.Is(err, kgo.ErrMaxDecompress) {
		return tooLargeError{f.limit}
	} else if err != nil {
		return fmt.Errorf("%w: %v", errMalformed, err)
	}
	defer f.PutDecompressBytes(plain)
	return use(plain)
}

// decompress limits the decoded bytes. For zstd, kgo also limits the window that a frame declares, which is
// up to 128 MiB for any batch of a Java producer with a level from 20 on.
func (f *inflater) decompress(data []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if codec != kgo.CodecZstd {
		return f.codecs.Decompress(data, codec)
	}

	const growth = 8
	buffer := f.GetDecompressBytes(data, codec)
	for size := max(cap(buffer), growth*len(data), 1<<10); ; size *= growth {
		size = min(size, f.limit)
		buffer = slices.Grow(buffer[:0], size)

		plain, err := f.zstd.DecodeAll(data, buffer[:0:size])
		switch {
		case !errors.Is(err, zstd.ErrDecoderSizeExceeded):
			return plain, err
		case size == f.limit:
			return nil, kgo.ErrMaxDecompress
		}
	}
}

// decodeKafka passes each record of a verified batch or legacy message to take, and returns the
// first error of take. A control batch has no records.
func (f *inflater) decodeKafka(data []byte, take func(*record) error) error {
	if len(data) > f.limit {
		return tooLargeError{f.limit}
	}
	if kafka.IsMessage(data) {
		return f.decodeMessage(data, take)
	}
	var b kmsg.RecordBatch
	if err := b.ReadFrom(data); err != nil {
		return fmt.Errorf("%w: %v", errMalformed, err)
	}
	if b.Attributes&kafka.Control != 0 || b.NumRecords == 0 {
		return nil
	}
	return f.inflate(b.Records, int(b.Attributes&kafka.CodecMask), func(plain []byte) error {
		return decodeRecords(&b, plain, take)
	})
}

func decodeRecords(b *kmsg.RecordBatch, plain []byte, take func(*record) error) error {
	var rec record
	all := kbin.Reader{Src: plain}
	previous := int32(-1)
	for i := range b.NumRecords {
		in := kbin.Reader{Src: all.VarintBytes()}
		in.Int8() // attributes
		rec.timestamp = b.FirstTimestamp + in.Varlong()
		delta := in.Varint()
		rec.key, rec.value = in.VarintBytes(), in.VarintBytes()
		headers := in.VarintArrayLen()
		rec.headers = in.Src
		for range 2 * int(headers) {
			in.VarintBytes()
		}
		if !in.Ok() || len(in.Src) > 0 || headers < 0 || delta <= previous || delta > b.LastOffsetDelta {
			return fmt.Errorf("%w at record %d of %d", errMalformed, i+1, b.NumRecords)
		}
		rec.offset = uint64(b.FirstOffset + int64(delta))
		previous = delta
		if b.Attributes&kafka.LogAppendTime != 0 {
			rec.timestamp = b.MaxTimestamp
		}
		if err := take(&rec); err != nil {
			return err
		}
	}
	if len(all.Src) > 0 {
		return fmt.Errorf("%w: %d bytes follow its last record", errMalformed, len(all.Src))
	}
	return nil
}

// nextMessage decodes the first legacy message of a set, and returns the bytes after it. A message
// of version 0 is converted.
func nextMessage(set []byte) (m kmsg.MessageV1, rest []byte, err error) {
	if len(set) <= kafka.MagicAt {
		return m, nil, fmt.Errorf("%w: it ends inside a message", errMalformed)
	}
	size := kafka.TotalSize(set)
	switch {
	case size < 0 || size > int64(len(set)) || !kafka.IsMessage(set):
		err = errors.New("invalid header")
	case set[kafka.MagicAt] == 1:
		err = m.ReadFrom(set[:size])
	default:
		var old kmsg.MessageV0
		err = old.ReadFrom(set[:size])
		m = kmsg.MessageV1{Offset: old.Offset, Attributes: old.Attributes & kafka.CodecMask, Timestamp: noTimestamp, Key: old.Key, Value: old.Value}
	}
	if err != nil {
		return m, nil, fmt.Errorf("%w: a legacy message: %v", errMalformed, err)
	}
	return m, set[size:], nil
}

func (f *inflater) decodeMessage(data []byte, take func(*record) error) error {
	outer, _, err := nextMessage(data)
	codec := int(outer.Attributes & kafka.CodecMask)
	switch {
	case err != nil:
		return err
	case codec == 0:
		return take(&record{offset: uint64(outer.Offset), timestamp: outer.Timestamp, key: outer.Key, value: outer.Value})
	case outer.Magic == 0 && codec == int(kgo.CodecLz4):
		outer.Value = repairLZ4(outer.Value)
	}
	return f.inflate(outer.Value, codec, func(set []byte) error { return decodeMessageSet(outer, set, take) })
}

// repairLZ4 corrects the header checksum of an LZ4 frame, which message version 0 computes over the
// wrong bytes. Kafka always writes the same header.
func repairLZ4(frame []byte) []byte {
	const header, checksum = "\x04\x22\x4d\x18\x60\x40", 0x82
	if len(frame) > len(header) && bytes.HasPrefix(frame, []byte(header)) {
		frame = slices.Clone(frame)
		frame[len(header)] = checksum
	}
	return frame
}

// decodeMessageSet decodes the content of a compressed legacy message, which has the offset of its
// last inner message. The inner offsets of version 1 are relative.
func decodeMessageSet(outer kmsg.MessageV1, set []byte, take func(*record) error) error {
	last := int64(-1)
	for rest := set; len(rest) > 0; {
		m, after, err := nextMessage(rest)
		if err != nil {
			return err
		}
		if m.Attributes&kafka.CodecMask != 0 || m.Offset <= last || m.Offset > outer.Offset {
			return fmt.Errorf("%w: a nested message set, or offsets out of order", errMalformed)
		}
		last = m.Offset
		rest = after
	}
	for len(set) > 0 {
		m, rest, _ := nextMessage(set) // it has been decoded before
		rec := record{offset: uint64(m.Offset + outer.Offset - last), timestamp: m.Timestamp, key: m.Key, value: m.Value}
		set = rest
		if outer.Attributes&kafka.LogAppendTime != 0 {
			rec.timestamp = outer.Timestamp
		}
		if err := take(&rec); err != nil {
			return err
		}
	}
	return nil
}
