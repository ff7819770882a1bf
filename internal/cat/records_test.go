package cat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
)

// replica adds a volume whose partition t-0 has private segments between the given offsets, and
// returns their keys.
func replica(b *catalogtest.Bucket, name string, bounds ...uint64) (keys []string) {
	r := b.Replica(name, int(name[0]), time.Hour)
	r.Private = true
	l := r.Log("t-0")
	for i := range len(bounds) - 1 {
		keys = append(keys, l.Key(upload(l, bounds[i], l.Batches(bounds[i], bounds[i+1])), ".log"))
	}
	r.PutManifests()
	return keys
}

// flip changes a bit at a position in one of an object's ten batches of equal size.
func flip(b *catalogtest.Bucket, key string, batch, position int, bit byte) {
	b.Corrupt(key, func(data []byte) []byte {
		data[len(data)/10*batch+position] ^= bit
		return data
	})
}

func TestDamage(t *testing.T) {
	const payload, baseOffset, length = 70, 7, 9
	for name, tc := range map[string]struct {
		position int
		bit      byte
		next     uint64
	}{"payload": {payload, 1, 14}, "base offset": {baseOffset, 1, 14}, "length": {length, 0x40, 14}} {
		t.Run(name, func(t *testing.T) {
			b := catalogtest.New(t)
			flip(b, replica(b, "a", 0, 10, 20, 30)[1], 4, tc.position, tc.bit)
			expect(t, b, Options{}, 0, tc.next, fmt.Sprintf("offsets %d to 19 cannot be read", tc.next))
			expect(t, b, Options{Offset: new(uint64(20))}, 20, 30, "")
			expect(t, b, Options{Count: 12}, 0, 12, "")
		})
	}
}

func TestOtherCopies(t *testing.T) {
	b := catalogtest.New(t)
	first, second := replica(b, "a", 0, 10, 20, 30)[1], replica(b, "b", 0, 10, 20, 30)[1]
	flip(b, first, 2, 70, 1)
	flip(b, second, 5, 70, 1)
	flip(b, first, 8, 70, 1)
	expect(t, b, Options{}, 0, 30, "")
	if _, r := cat(t, b, Options{}); !strings.Contains(fmt.Sprint(r.Partitions[0].Findings), first) {
		t.Errorf("the damaged copy is not reported: %+v", r)
	}

	// The other replica has rolled at other offsets.
	for damaged := range 2 {
		b = catalogtest.New(t)
		keys := [][]string{replica(b, "a", 0, 10, 20, 30), replica(b, "b", 0, 15, 30)}
		flip(b, keys[damaged][1], 5, 70, 1)
		expect(t, b, Options{}, 0, 30, "")
	}
}

func TestGapAndDeletion(t *testing.T) {
	b := catalogtest.New(t)
	key := replica(b, "a", 0, 10, 20, 30)[1]
	b.SetHook(func(_ context.Context, op, k string) error {
		if op == "get" && k == key {
			return objstore.ErrNotFound
		}
		return nil
	})
	expect(t, b, Options{}, 0, 10, "offsets 10 to 19 cannot be read: the segment was deleted")
	if err := b.Delete(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	expect(t, b, Options{}, 0, 10, "offsets 10 to 19 are missing")
	expect(t, b, Options{Offset: new(uint64(12))}, 0, 0, "--offset 20` continues")
	expect(t, b, Options{Since: segmenttest.Time(12)}, 0, 0, "offsets 10 to 19 are missing")
	expect(t, b, Options{Since: segmenttest.Time(22)}, 22, 30, "")
	expect(t, b, Options{Until: segmenttest.Time(5)}, 0, 5, "")
}

// An old timestamp after a gap does not show that the gap has only old records.
func TestSinceDoesNotPassNewerRecordsInAGap(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, time.Hour)
	r.Private = true
	l := r.Log("t-0")
	for offset, timestamp := range []int64{1000, 3000, 1500, 4000} {
		at := uint64(offset)
		upload(l, at, encode(at, at, 0, -1, []writtenRecord{{offset: at, timestamp: timestamp}}))
	}
	r.PutManifests()
	if err := b.Delete(t.Context(), l.Key(l.Markers[1], ".log")); err != nil {
		t.Fatal(err)
	}
	expect(t, b, Options{Since: time.UnixMilli(2000)}, 0, 0, "offsets 1 to 1 are missing")
	expect(t, b, Options{Since: time.UnixMilli(2000), Offset: new(uint64(2))}, 3, 4, "")
	expect(t, b, Options{Since: time.UnixMilli(3500)}, 3, 4, "")
}

// Nothing records the timestamps of the missing offsets.
func TestSinceDoesNotPassAnUnknownGap(t *testing.T) {
	for name, contiguous := range map[string]bool{"a lost upload": false, "an emptied segment": true} {
		t.Run(name, func(t *testing.T) {
			b := catalogtest.New(t)
			r := b.Replica("a", 1, 24*time.Hour)
			l := r.Log("t-0")
			for offset, timestamp := range []int64{1000, 3000, 1500, 1600, 4000} {
				at := uint64(offset)
				if at != 1 {
					upload(l, at, encode(at, at, 0, -1, []writtenRecord{{offset: at, timestamp: timestamp}}))
				}
			}
			if contiguous {
				l.Emptied(1, 2)
			}
			r.PutManifests()

			expect(t, b, Options{}, 0, 1, "offsets 1 to 1 are missing")
			expect(t, b, Options{Since: time.UnixMilli(2000)}, 0, 0, "offsets 1 to 1 are missing")
			expect(t, b, Options{Since: time.UnixMilli(2000), Offset: new(uint64(2))}, 4, 5, "")
		})
	}
}

func TestTopicWithoutTiering(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0").Upload(0, 10)
	r.Files[bucket.WatermarkFile] = []byte("0\n1\nt 0 25\n")
	r.PutManifests()
	expect(t, b, Options{}, 0, 10, "") // without a backup, the active segment is not expected

	delete(r.Logs, "t-0")
	r.Backup()
	expect(t, b, Options{}, 0, 10, "offsets 10 to 24 are missing")
	expect(t, b, Options{EndOffset: 10}, 0, 10, "")
	expect(t, b, Options{Count: 3}, 0, 3, "")

	r.Logs["t-0"] = l
	r.Backup()
	expect(t, b, Options{}, 0, 10, "") // the backup is only behind
}

func TestSegmentThatIsNotUploadedYet(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Log("t-0").Upload(0, 10).Upload(20, 30)
	r.PutManifests()
	expect(t, b, Options{}, 0, 10, "Offsets 10 to 19 cannot be used")
}

// No CRC covers the base offset of the last batch of a block.
func TestWrongOffsetAtEndOfBlock(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, time.Hour)
	l := r.Log("t-0")
	content, _, _ := segmenttest.Kafka(0, 10, 1, firstBlockSize*2/5)
	flip(b, l.Key(upload(l, 0, content), ".log"), 1, 7, 4)
	r.PutManifests()
	expect(t, b, Options{}, 0, 1, "offsets 1 to 9 cannot be read")
}

func TestDamagedTail(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, time.Hour)
	r.Log("t-0").Upload(0, 10).Tail(10, 20, 30, 40)
	r.PutManifests()
	_, packs := r.Backup()
	flip(b, packs[1], 5, 0, 1)
	expect(t, b, Options{}, 0, 20, "offsets 20 to 39 cannot be read")
	expect(t, b, Options{Offset: new(uint64(33))}, 33, 40, "")
	expect(t, b, Options{Since: segmenttest.Time(33)}, 33, 40, "")
}

func TestOffsetLimits(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0").Upload(0, 10, 20, 30)
	l.Start = 10
	r.PutManifests()
	expect(t, b, Options{}, 10, 30, "")
	expect(t, b, Options{Offset: new(uint64(9))}, 0, 0, "below the log start offset 10")
	expect(t, b, Options{Offset: new(uint64(30))}, 0, 0, "")
	expect(t, b, Options{Offset: new(uint64(31))}, 0, 0, "beyond the store's end offset 30")
}

func TestCompactedOffsetsAreNoGap(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0").Upload(0, 10).Upload(20, 30)
	l.Compacted, l.Contiguous = true, true
	r.PutManifests()
	if lines, report := cat(t, b, Options{}); len(lines) != 20 || report.Partitions[0].Err != nil {
		t.Errorf("got %d records and %+v", len(lines), report)
	}
	expect(t, b, Options{Offset: new(uint64(15))}, 20, 30, "")
}

// A segment that is gone without a trace leaves only its offsets, which no log cleaner explains.
func TestSkippedOffsetsFailAfterTheLastRecord(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Log("t-0").Upload(0, 10).Upload(20, 30).Contiguous = true
	r.PutManifests()
	lines, report := cat(t, b, Options{})
	if err := report.Partitions[0].Err; len(lines) != 20 || !strings.Contains(fmt.Sprint(err), "offsets 10 to 19 are missing") {
		t.Errorf("got %d records and %v", len(lines), err)
	}
	expect(t, b, Options{Offset: new(uint64(20))}, 20, 30, "")
	expect(t, b, Options{EndOffset: 10}, 0, 10, "")
}

// Each partition is in order, and one that fails does not stop the others.
func TestPartitions(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, time.Hour)
	for number := range 20 {
		if number != 7 {
			r.Log(fmt.Sprint("t-", number)).Upload(0, 10, 20, 30)
		}
	}
	r.PutManifests()
	flip(b, r.Logs["t-3"].Key(r.Logs["t-3"].Markers[1], ".log"), 0, 70, 1)
	lines, report := cat(t, b, Options{})
	next := map[int32]uint64{}
	for _, l := range lines {
		next[l.Partition]++
		if l.Offset+1 != next[l.Partition] {
			t.Fatalf("%+v is out of order", l)
		}
	}
	for i, p := range report.Partitions {
		if failed := i == 3 || i == 7; int(p.Number) != i || (p.Err != nil) != failed || (!failed && next[p.Number] != 30) {
			t.Errorf("%+v printed %d records", p, next[p.Number])
		}
	}
	if lines, _ := cat(t, b, Options{Count: 47}); len(lines) != 47 {
		t.Errorf("got %d records, want 47", len(lines))
	}
	if _, err := writeTopic(t.Context(), io.Discard, options(b, Options{Partition: new(int32(7))})); !strings.Contains(fmt.Sprint(err), "only 0 to 6, 8 to 19") {
		t.Errorf("an unknown partition: %v", err)
	}
	closed, w := io.Pipe()
	closed.Close()
	if _, err := writeTopic(t.Context(), w, options(b, Options{})); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("a closed output: %v", err)
	}
}

func TestChooseTopic(t *testing.T) {
	b := catalogtest.New(t)
	replica(b, "a", 0, 10)
	const otherID = "AAAAAAAAAAAAAAAAAAAAAg"
	for name, clone := range map[string]string{"b": "", "clone": "a"} {
		r := b.Replica(name, len(name), time.Hour)
		r.Private, r.Topic, r.Owner.CloneOf = true, otherID, clone
		r.Claim(time.Hour)
		r.Log("t-0").Upload(0, uint64(len(name)))
		r.PutManifests()
	}
	expect(t, b, Options{TopicID: catalogtest.TopicID}, 0, 10, "")
	expect(t, b, Options{TopicID: otherID, Cluster: catalogtest.Cluster}, 0, 1, "")
	expect(t, b, Options{Volume: "clone"}, 0, 5, "")
	for want, o := range map[string]Options{"2 topics named t": {}, "--volume clone": {Cluster: "x"}, "did you mean t?": {Topic: "tt"}, "no topic": {Topic: "1/2"}} {
		if _, err := writeTopic(t.Context(), io.Discard, options(b, o)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// countingStore counts the listed objects, and the bytes that are requested from segments.
type countingStore struct {
	objstore.Store
	listed, fetched atomic.Int64
}

func (s *countingStore) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	page, err := s.Store.List(ctx, prefix, after, opts)
	if strings.Contains(prefix, "t-0") {
		s.listed.Add(int64(len(page.Objects)))
	}
	return page, err
}

func (s *countingStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if strings.HasSuffix(key, ".log") {
		s.fetched.Add(n)
	}
	return s.Store.GetRange(ctx, key, off, n)
}

// A seek neither lists the earlier segments, nor reads a segment from its beginning.
func TestSeekIsCheap(t *testing.T) {
	for _, private := range []bool{false, true} {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		r.Private = private
		l := r.Log("t-0")
		for offset := range uint64(1200) {
			upload(l, offset, l.Batches(offset, offset+1))
		}
		large, _, _ := segmenttest.Kafka(1200, 100, 10, 2000)
		upload(l, 1200, large)
		r.PutManifests()
		for _, o := range []Options{{Since: segmenttest.Time(1955)}, {Offset: new(uint64(1955))}} {
			var out bytes.Buffer
			store := &countingStore{Store: b}
			o = options(b, o)
			o.Store, o.Count = bucket.Plain(store), 1
			if _, err := writeTopic(t.Context(), &out, o); err != nil || !strings.Contains(out.String(), `"offset":1955,`) {
				t.Errorf("got %.80s, %v", &out, err)
			}
			if listed := store.listed.Load(); listed > objstore.PageSize+10 || (!private && listed > 10) || store.fetched.Load() > firstBlockSize {
				t.Errorf("private=%v: listed %d objects and fetched %d bytes", private, listed, store.fetched.Load())
			}
		}
	}
}

func TestWrongIndex(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	content, index, next := segmenttest.Kafka(0, 100, 1, 5000)
	for i := 0; i+40 < len(index); i += 8 { // each entry leads four batches too far
		copy(index[i+4:i+8], index[i+36:])
	}
	r.Log("t-0").Store(0, next-1, content, map[string][]byte{".index": index})
	r.PutManifests()
	expect(t, b, Options{Offset: new(uint64(50))}, 50, 100, "")
}

// Batches that are larger than a block and its headroom are joined, up to the limit.
func TestLargeBatches(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	var content, want []byte
	for offset, size := range []int{10, 1 << 20, 3 << 20, 9 << 20, 10} {
		value := segmenttest.Payload(uint64(offset), size)
		content, want = append(content, segmenttest.KafkaBatch(uint64(offset), segmenttest.Epoch, [][]byte{value})...), append(append(want, value...), '\n')
	}
	upload(r.Log("t-0"), 0, content)
	r.PutManifests()
	var out bytes.Buffer
	if _, err := writeTopic(t.Context(), &out, options(b, Options{Raw: true})); err != nil || !bytes.Equal(out.Bytes(), want) {
		t.Errorf("got %d bytes, want %d: %v", out.Len(), len(want), err)
	}
	expect(t, b, Options{MaxBatchSize: 4 << 20}, 0, 3, "--max-batch-size")
}

func TestBatchThatInflates(t *testing.T) {
	const limit, inflated = 1 << 20, 64 << 20
	zeros := make([]byte, inflated)
	for codec := range int16(4) {
		batch := encode(0, 0, codec+1, -1, []writtenRecord{{value: zeros}})
		f := must(newInflater(max(limit, len(batch))))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := f.decodeKafka(batch, func(*record) error { return nil })
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; !errors.As(err, new(tooLargeError)) || used > inflated/3 {
			t.Errorf("codec %d: got %v after allocating %d bytes", codec+1, err, used)
		}
	}
}

func TestIggy(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Private = true
	l := r.Log("streams/1/topics/2/partitions/3")
	for _, start := range []uint64{0, 400} {
		content, index, next := segmenttest.Iggy(start, 100, 4, 1000)
		l.Store(start, next-1, content, map[string][]byte{".index": index})
		rec := &l.Markers[len(l.Markers)-1]
		rec.FirstTimestamp, rec.MaxTimestamp = segmenttest.Time(start).UnixMicro(), segmenttest.Time(next-4).UnixMicro()
	}
	r.PutManifests()
	expect(t, b, Options{Topic: "1/2"}, 0, 800, "")
	expect(t, b, Options{Topic: "1/2", Since: segmenttest.Time(701), Until: segmenttest.Time(720)}, 704, 720, "")
	lines, _ := cat(t, b, Options{Topic: "1/2", Offset: new(uint64(301)), Count: 1})
	if l := lines[0]; l.Topic != "1/2" || l.Partition != 3 || l.Timestamp != segmenttest.Time(300).UnixMilli() || l.key() != nil ||
		!slices.Equal(l.value(), segmenttest.Payload(301, 1000)) || l.ID != fmt.Sprintf("%032x", 302) || string(l.Headers[0].value()) != "hdr" {
		t.Errorf("got %+v", l)
	}
	if _, err := writeTopic(t.Context(), io.Discard, options(b, Options{Topic: "orders"})); !strings.Contains(fmt.Sprint(err), "as STREAM/TOPIC") {
		t.Errorf("an unknown topic: %v", err)
	}
	headers := "\x02\x01\x00\x00\x00a\x02\x02\x00\x00\x00hi" + "\x02\x01\x00\x00\x00n\x0a\x02\x00\x00\x00\xff\x00"
	if got := string(appendIggyHeaders(nil, []byte(headers))); got != `{"key":"a","value":"hi","type":"string"},{"key":"n","value_base64":"/wA=","type":"uint16"}` {
		t.Errorf("got the headers %s", got)
	}
}
