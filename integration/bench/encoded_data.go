package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// These are positions in a Kafka record batch.
const (
	batchAttributes = 22 // the byte with the compression codec
	batchCount      = 57
	batchRecords    = 61
)

// jsonEvent returns a record of some 400 bytes. Its identifiers and numbers are random, and its
// other values come from short lists.
func jsonEvent(r *rand.Rand, offset uint64) []byte {
	pick := func(values ...string) string { return values[r.IntN(len(values))] }
	return fmt.Appendf(nil, `{"event_id":"%016x%016x","timestamp":%d,"type":%q,"user":{"id":%d,"country":%q,"plan":%q},`+
		`"session":"%012x","page":"/%s/%d","client":{"ip":"10.%d.%d.%d","agent":"Mozilla/5.0 (%s) %s/%d.0"},`+
		`"item":{"sku":"SKU-%06d","quantity":%d,"price":%d.%02d,"currency":%q},"latency_ms":%d}`,
		r.Uint64(), r.Uint64(), segmenttest.Time(offset).UnixMilli(), pick("page_view", "click", "add_to_cart", "search", "checkout"),
		r.IntN(5_000_000), pick("US", "DE", "IN", "BR", "JP", "FR", "GB", "NG"), pick("free", "standard", "premium"),
		r.Uint64()>>16, pick("products", "categories", "offers", "reviews"), r.IntN(100_000), r.IntN(256), r.IntN(256), r.IntN(256),
		pick("X11; Linux x86_64", "Windows NT 10.0; Win64; x64", "Macintosh; Intel Mac OS X 10_15_7"), pick("Chrome", "Firefox", "Safari"), 110+r.IntN(30),
		r.IntN(1_000_000), 1+r.IntN(5), r.IntN(500), r.IntN(100), pick("USD", "EUR", "JPY"), r.IntN(2000))
}

// jsonBatches returns size bytes of batches of JSON records. Each has at least batchSize bytes of
// values, and is compressed by producer unless that is nil.
func jsonBatches(size, batchSize int, producer kgo.Compressor) (batches [][]byte) {
	r := rand.New(rand.NewPCG(1, 2))
	for next := uint64(0); size > 0; {
		var values [][]byte
		for n := 0; n < batchSize; n += len(values[len(values)-1]) {
			values = append(values, jsonEvent(r, next+uint64(len(values))))
		}
		batch := segmenttest.KafkaBatch(next, segmenttest.Time(next), values)
		if producer != nil {
			records, codec := producer.Compress(new(bytes.Buffer), batch[batchRecords:])
			batch = append(batch[:batchRecords], records...)
			batch[batchAttributes] = byte(codec)
			segmenttest.KafkaSeal(batch)
		}
		batches = append(batches, batch)
		next += uint64(len(values))
		size -= len(batch)
	}
	return batches
}

// fillWith gives a partition sealed segments that each contain the batches so many times, and an
// empty active segment. It returns the paths of the sealed segments. The batches repeat at a distance
// that is far beyond the window of a compressor.
func (v *volume) fillWith(partition string, segments, times int, batches [][]byte) (paths []string, err error) {
	dir := filepath.Join(v.backingDir, partition)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	next := uint64(0)
	for range segments {
		stem := filepath.Join(dir, segment.FormatBaseOffset(next))
		if next, err = writeBatches(stem, next, times, batches); err != nil {
			return nil, err
		}
		paths = append(paths, stem+".log")
	}
	return paths, os.WriteFile(filepath.Join(dir, segment.FormatBaseOffset(next)+".log"), nil, 0o644)
}

// writeBatches writes a segment and its index, and returns the next offset. It renumbers the batches.
func writeBatches(stem string, start uint64, times int, batches [][]byte) (next uint64, err error) {
	const indexInterval = 4096 // Kafka's default
	f, err := os.Create(stem + ".log")
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, f.Close()) }()
	be := binary.BigEndian
	w := bufio.NewWriterSize(f, 1<<20)
	var index []byte
	var size, indexed int
	next = start
	for range times {
		for _, batch := range batches {
			be.PutUint64(batch, next) // not covered by the checksum
			next += uint64(be.Uint32(batch[batchCount:]))
			if size-indexed > indexInterval {
				index = be.AppendUint32(be.AppendUint32(index, uint32(next-1-start)), uint32(size))
				indexed = size
			}
			if _, err := w.Write(batch); err != nil {
				return 0, err
			}
			size += len(batch)
		}
	}
	return next, joined(w.Flush(), os.WriteFile(stem+".index", index, 0o644))
}
