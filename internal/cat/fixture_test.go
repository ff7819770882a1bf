package cat

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// field is a key or a value as encoding/json decodes it.
type field struct {
	Key, Value  *string
	KeyBase64   []byte `json:"key_base64"`
	ValueBase64 []byte `json:"value_base64"`
	Type        string
}

func bytesOf(text *string, binary []byte) []byte {
	if text != nil {
		return []byte(*text)
	}
	return binary
}

func (f field) key() []byte   { return bytesOf(f.Key, f.KeyBase64) }
func (f field) value() []byte { return bytesOf(f.Value, f.ValueBase64) }

// line is a line of the output.
type line struct {
	Topic, ID string
	Partition int32
	Offset    uint64
	Timestamp int64
	field
	Headers []field
}

func options(b *catalogtest.Bucket, o Options) Options {
	o.Options = catalog.Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
	if o.Topic == "" {
		o.Topic = "t"
	}
	return o
}

// writeTopic opens the store, and selects and writes a topic.
func writeTopic(ctx context.Context, w io.Writer, o Options) (*Report, error) {
	c, err := catalog.Open(ctx, o.Options)
	if err != nil {
		return &Report{}, err
	}
	s, r, err := Select(ctx, c, o)
	if err != nil {
		return r, err
	}
	return s.Write(ctx, w)
}

// cat runs writeTopic, which must succeed and change nothing in the store.
func cat(t *testing.T, b *catalogtest.Bucket, o Options) (lines []line, r *Report) {
	t.Helper()
	var out bytes.Buffer
	writes := b.Count("put") + b.Count("delete")
	r, err := writeTopic(t.Context(), &out, options(b, o))
	if err != nil || b.Count("put")+b.Count("delete") != writes {
		t.Fatalf("failed, or wrote to the store: %v", err)
	}
	for text := range bytes.Lines(out.Bytes()) {
		var l line
		if err := json.Unmarshal(text, &l); err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		lines = append(lines, l)
	}
	return lines, r
}

// expect checks that the first partition has printed consecutive offsets, and has failed with a text.
func expect(t *testing.T, b *catalogtest.Bucket, o Options, from, next uint64, failure string) {
	t.Helper()
	lines, r := cat(t, b, o)
	var got, want []uint64
	for _, l := range lines {
		if l.Partition == r.Partitions[0].Number {
			got = append(got, l.Offset)
		}
	}
	for offset := from; offset < next; offset++ {
		want = append(want, offset)
	}
	if err := r.Partitions[0].Err; !slices.Equal(got, want) || (err == nil) != (failure == "") || !strings.Contains(fmt.Sprint(err), failure) {
		t.Errorf("got offsets %v and the error %v; want %d to before %d and %q", got, err, from, next, failure)
	}
}

// upload stores batches as a segment with its indexes and timestamps.
func upload(l *catalogtest.Log, start uint64, content []byte) marker.Marker {
	sum := must(segment.Walk(bytes.NewReader(content), int64(len(content)), start, segment.Kafka, nil))
	indexes := must(kafka.Replay(bytes.NewReader(content), start, nil))
	rec := l.Store(start, sum.End, content, map[string][]byte{".index": indexes.Offset, ".timeindex": indexes.Time})
	rec.FirstTimestamp, rec.MaxTimestamp = sum.FirstTimestamp, sum.MaxTimestamp
	l.Markers[len(l.Markers)-1] = rec
	return rec
}

// writtenRecord is a record that a test has written.
type writtenRecord struct {
	offset     uint64
	timestamp  int64
	key, value []byte
	headers    []kmsg.Header
	outcome    *kafka.Role // of its transaction: Member while that is open; nil without one
}

func compress(codec int, data []byte) []byte {
	if codec == 0 {
		return data
	}
	codecs := []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	packed, _ := must(kgo.DefaultCompressor(codecs[codec-1])).Compress(new(bytes.Buffer), data)
	return packed
}

// encode returns a batch with the offsets from base to last.
func encode(base, last uint64, attributes int16, producer int64, records []writtenRecord) []byte {
	b := kmsg.RecordBatch{
		FirstOffset: int64(base), Magic: 2, Attributes: attributes, LastOffsetDelta: int32(last - base),
		FirstTimestamp: records[0].timestamp, ProducerID: producer, NumRecords: int32(len(records)),
	}
	for _, r := range records {
		one := kmsg.Record{TimestampDelta64: r.timestamp - b.FirstTimestamp, OffsetDelta: int32(r.offset - base), Key: r.key, Value: r.value, Headers: r.headers}
		body := one.AppendTo(nil)[1:] // without its length of zero
		b.Records, b.MaxTimestamp = append(binary.AppendVarint(b.Records, int64(len(body))), body...), max(b.MaxTimestamp, r.timestamp)
	}
	b.Records = compress(int(attributes&kafka.CodecMask), b.Records)
	batch := b.AppendTo(nil)
	kafka.SealBatch(batch)
	return batch
}

// model writes a random log, and remembers its records.
type model struct {
	*rand.Rand
	records []writtenRecord
	next    uint64
	open    map[int64]*kafka.Role
}

func (m *model) bytes() []byte {
	return [][]byte{nil, {}, []byte("a \"text\"\n"), {0xff, 0, byte(m.Int())}, bytes.Repeat([]byte("é"), m.IntN(2000))}[m.IntN(5)]
}

// timestamp returns one that is roughly in order.
func (m *model) timestamp() int64 { return 1000 + int64(m.next) + m.Int64N(30) }

// batch returns the next batch. The producer 0 has long transactions, and 1 and 2 have short ones.
func (m *model) batch() []byte {
	const transactional = 1 << 4
	base, producer, attributes := m.next, m.Int64N(4)-1, int16(0)
	if outcome := m.open[producer]; outcome != nil && m.IntN(3) == 0 && (producer > 0 || m.IntN(15) == 0) {
		kind := m.IntN(2)
		*outcome, m.open[producer], m.next = []kafka.Role{kafka.Abort, kafka.Commit}[kind], nil, base+1
		return encode(base, base, transactional|kafka.Control, producer, []writtenRecord{{offset: base, timestamp: m.timestamp(), key: []byte{0, 0, 0, byte(kind)}, value: make([]byte, 6)}})
	}
	if producer >= 0 {
		attributes = transactional
		if m.open[producer] == nil {
			m.open[producer] = new(kafka.Member)
		}
	}
	if m.IntN(30) == 0 {
		attributes |= int16(m.IntN(5))
	}
	first := len(m.records)
	for range 1 + m.IntN(8) {
		m.next += uint64(m.IntN(10) / 9) // as after compaction
		r := writtenRecord{offset: m.next, timestamp: m.timestamp(), key: m.bytes(), value: m.bytes(), outcome: m.open[producer]}
		for range m.IntN(6) / 2 {
			r.headers = append(r.headers, kmsg.Header{Key: "h", Value: m.bytes()})
		}
		m.records, m.next = append(m.records, r), m.next+1
	}
	return encode(base, m.next-1, attributes, producer, m.records[first:])
}

func (m *model) batches(n int) (content []byte) {
	for range n {
		content = append(content, m.batch()...)
	}
	return content
}

func header(key string, value []byte) kmsg.Header { return kmsg.Header{Key: key, Value: value} }
