package kafkaapi

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// written is a record or a marker that a test has written.
type written struct {
	offset, timestamp int64
	value             []byte
	isMarker          bool
	outcome           *kafka.Role // of its transaction: Member while that is open; nil without one
}

// writer appends to a log as a broker does, and remembers the records.
type writer struct {
	log     *catalogtest.Log
	records []written
	next    uint64
	open    map[int64]*kafka.Role
	// The active segment begins at base, where these transactions are open. Its first backedUp bytes
	// are in pieces.
	base       uint64
	openAtBase []kafka.Transaction
	active     []byte
	backedUp   int

	noSnapshots bool
}

func newWriter(l *catalogtest.Log) *writer { return &writer{log: l, open: map[int64]*kafka.Role{}} }

const noProducer = -1

// send appends a batch with a record for each timestamp. A producer's batch is part of a transaction.
func (w *writer) send(producer int64, compress bool, size int, timestamps ...int64) {
	b := kmsg.RecordBatch{
		FirstOffset: int64(w.next), Magic: 2, ProducerID: producer, FirstTimestamp: timestamps[0], MaxTimestamp: slices.Max(timestamps),
		LastOffsetDelta: int32(len(timestamps) - 1), NumRecords: int32(len(timestamps)),
	}
	if producer != noProducer {
		b.Attributes = 1 << 4
		if w.open[producer] == nil {
			w.open[producer] = new(kafka.Member)
		}
	}

	for i, timestamp := range timestamps {
		value := append(fmt.Append(nil, w.next), make([]byte, size)...)
		record := kmsg.Record{TimestampDelta64: timestamp - b.FirstTimestamp, OffsetDelta: int32(i), Value: value}
		body := record.AppendTo(nil)[1:] // without its length of zero
		b.Records = append(binary.AppendVarint(b.Records, int64(len(body))), body...)
		w.records = append(w.records, written{offset: int64(w.next), timestamp: timestamp, value: value, outcome: w.open[producer]})
		w.next++
	}
	if compress {
		b.Records, _ = must(kgo.DefaultCompressor(kgo.SnappyCompression())).Compress(new(bytes.Buffer), b.Records)
		b.Attributes |= int16(kgo.CodecSnappy)
	}

	batch := b.AppendTo(nil)
	kafka.SealBatch(batch)
	w.active = append(w.active, batch...)
}

// end appends a marker.
func (w *writer) end(producer int64, outcome kafka.Role, timestamp int64) {
	encode := kafka.CommitBatch
	if outcome == kafka.Abort {
		encode = kafka.AbortBatch
	}
	w.active = append(w.active, encode(kafka.Transaction{ProducerID: producer}, w.next, timestamp)...)
	w.records = append(w.records, written{offset: int64(w.next), timestamp: timestamp, isMarker: true})
	w.next++

	*w.open[producer] = outcome
	delete(w.open, producer)
}

// backUp adds the new batches as a piece.
func (w *writer) backUp() {
	if w.backedUp < len(w.active) {
		w.log.Pieces = append(w.log.Pieces, w.active[w.backedUp:])
		w.backedUp = len(w.active)
	}
}

// roll uploads the active segment with its index files, and drops the pieces.
func (w *writer) roll() {
	content := w.active
	sum := must(segment.Walk(bytes.NewReader(content), int64(len(content)), w.base, segment.Kafka, nil))
	indexes := must(kafka.Replay(bytes.NewReader(content), w.base, w.openAtBase))
	files := map[string][]byte{".index": indexes.Offset, ".timeindex": indexes.Time}
	if !w.noSnapshots {
		files[".snapshot"], w.log.Snapshot = kafka.SnapshotOf(w.openAtBase), kafka.SnapshotOf(indexes.Open)
	}

	rec := w.log.Store(w.base, sum.End, content, files)
	rec.FirstTimestamp, rec.MaxTimestamp = sum.FirstTimestamp, sum.MaxTimestamp
	w.log.Markers[len(w.log.Markers)-1] = rec
	w.base, w.openAtBase, w.active, w.backedUp, w.log.Pieces = w.next, indexes.Open, nil, 0, nil
}

// stable returns the last stable offset.
func (w *writer) stable() int64 {
	for _, r := range w.records {
		if r.outcome != nil && *r.outcome == kafka.Member {
			return r.offset
		}
	}
	return int64(w.next)
}

// visible returns the records that a consumer gets from one offset to before another.
func (w *writer) visible(from, end int64, committed bool) (records []written) {
	for _, r := range w.records {
		hidden := r.isMarker || (committed && r.outcome != nil && *r.outcome != kafka.Commit)
		if from <= r.offset && r.offset < end && !hidden {
			records = append(records, r)
		}
	}
	return records
}

// write appends random batches. The producer 0 has long transactions, and 1 and 2 have short ones.
func (w *writer) write(random *rand.Rand, batches int) {
	timestamp := func() int64 { return 1000 + int64(w.next) + random.Int64N(30) }
	for range batches {
		producer := random.Int64N(4) - 1
		if w.open[producer] != nil && random.IntN(3) == 0 && (producer > 0 || random.IntN(8) == 0) {
			w.end(producer, []kafka.Role{kafka.Commit, kafka.Abort}[random.IntN(2)], timestamp())
			continue
		}

		timestamps := make([]int64, 1+random.IntN(5))
		for i := range timestamps {
			timestamps[i] = timestamp()
		}
		w.send(producer, random.IntN(10) == 0, []int{0, 10, 500, 3000}[random.IntN(4)], timestamps...)
	}
}

func (c *client) wantRecords(from int64, want []written, wantNext int64) {
	c.t.Helper()
	got, next, err := c.consume(from)
	same := func(r *kgo.Record, w written) bool {
		return r.Offset == w.offset && r.Timestamp.UnixMilli() == w.timestamp && bytes.Equal(r.Value, w.value)
	}
	if err != nil || next != wantNext || !slices.EqualFunc(got, want, same) {
		c.t.Fatalf("from offset %d with committed = %v and a limit of %d: got %d records before offset %d and %v, want %d before offset %d",
			from, c.committed, c.limit, len(got), next, err, len(want), wantNext)
	}
}

// TestModel grows random logs with transactions under a running server. After each change it compares
// the records, the offsets and the offsets for times with what Kafka would return.
func TestModel(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				random := rand.New(rand.NewPCG(seed, 0))
				w.replica.Private = seed%2 == 0
				log := newWriter(w.replica.Log("t-0"))
				log.noSnapshots = seed%3 == 0

				log.write(random, 30)
				log.roll()
				start := random.Int64N(int64(log.next))
				w.replica.Files[bucket.LogStartFile] = fmt.Appendf(nil, "0\n1\nt 0 %d\n", start)
				w.store()
				c := w.start()

				for range 6 {
					log.grow(random)
					w.publish()
					c.compareWith(log, random, start)
				}
			})
		})
	}
}

// grow adds segments and pieces, or merges the pieces.
func (w *writer) grow(random *rand.Rand) {
	for range 1 + random.IntN(3) {
		w.write(random, []int{1, 5, 20, 120}[random.IntN(4)])
		switch random.IntN(4) {
		case 0:
			w.roll()
		case 1:
			w.log.Pieces, w.backedUp = nil, 0
		}
		w.backUp()
	}
}

func (c *client) compareWith(log *writer, random *rand.Rand, start int64) {
	c.t.Helper()
	for _, committed := range []bool{true, false} {
		c.committed, c.limit = committed, []int32{1, 20_000, 1 << 20}[random.IntN(3)]
		end := int64(log.next)
		if committed {
			end = max(log.stable(), start)
		}

		for _, from := range []int64{start + random.Int64N(int64(log.next)-start+1), start} {
			c.wantRecords(from, log.visible(from, end, committed), max(from, end))
		}
		c.wantOffset(earliestOffset, start)
		c.wantOffset(latestOffset, end)
		if p := c.fetch(end); p.HighWatermark != int64(log.next) || p.LogStartOffset != start || (committed && p.LastStableOffset != end) {
			c.t.Errorf("got %+v, want the offsets %d, %d and %d", p, start, end, log.next)
		}

		for range 10 {
			since := 990 + random.Int64N(int64(log.next)+50)
			want := written{offset: -1, timestamp: -1}
			i := slices.IndexFunc(log.records, func(r written) bool { return r.offset >= start && r.timestamp >= since })
			if i >= 0 && log.records[i].offset < end {
				want = log.records[i]
			}
			if got := c.listOffset(since); got.Offset != want.offset || got.Timestamp != want.timestamp || got.ErrorCode != 0 {
				c.t.Errorf("the time %d: got %+v, want offset %d at %d", since, got, want.offset, want.timestamp)
			}
		}
	}
}

// The batches of attached segments are served with other producer ids than they are stored with, and a
// transaction may continue in the tail.
func TestAttachedSegments(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const shift = kafka.Shift(5)
		w.replica.Private = true
		log := newWriter(w.replica.Log("t-0"))
		log.noSnapshots = true
		log.send(1, false, 0, 1000, 1001)
		log.send(2, false, 0, 1002)
		log.roll()
		log.end(1, kafka.Abort, 1003)
		log.end(2, kafka.Commit, 1004)
		log.backUp()
		if err := shift.Batches(log.log.Pieces[0]); err != nil {
			t.Fatal(err)
		}
		w.store()
		for _, key := range w.Keys() {
			if content, _ := w.Bytes(key); strings.Contains(key, "/manifest-") {
				manifest := must(bucket.DecodeManifest[bucket.Manifest](content))
				reg := manifest.Registry[manifest.Incarnation]
				reg.Shift = shift
				manifest.Registry[manifest.Incarnation] = reg
				w.Object(key, must(bucket.EncodeManifest(manifest)), nil)
			}
		}

		c := w.start()
		c.committed = true
		c.wantRecords(0, log.visible(0, 5, true), 5)
		if records, _ := c.decode(c.fetch(0), 0); len(records) != 1 || records[0].ProducerID != shift.ProducerID(2) {
			t.Errorf("got %+v, want one record with a shifted producer id", records)
		}
	})
}
