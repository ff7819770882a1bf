package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/archive/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/broker/kafkalog"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

// segmentOffsets is the number of offsets in each segment of the store of catSinceRows.
const segmentOffsets = 1000

// sinceTopic is a topic in the store of catSinceRows.
type sinceTopic struct {
	name                 string
	partitions, segments int // segments is per partition
}

// catSinceRows measures the time until the first record after a time in the middle of a topic.
func catSinceRows(ctx context.Context, b bench) (rows []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	store := server.at(link.Endpoint)
	topics := []sinceTopic{{"wide", b.scaled(90), 1000}, {"long", 1, b.scaled(10_000)}}
	if err := writeSinceStore(ctx, store.Root, topics); err != nil {
		return nil, err
	}
	reader, err := b.storeReader(store)
	if err != nil {
		return nil, err
	}
	link.Latency(scanLatency)
	total := topics[0].partitions*topics[0].segments + topics[1].segments
	for _, t := range topics {
		what := fmt.Sprintf("first record of `cat --since`, in the middle of %d × %d of a store's %d segments, store at %v", t.partitions, t.segments, total, scanLatency)
		since := segmenttest.Time(uint64(t.segments*segmentOffsets+segmentOffsets) / 2).Format(time.RFC3339Nano)
		values, err := measure(ctx, b.rounds, what, []side{{run: func(ctx context.Context) (float64, error) {
			took, err := firstLine(reader.cat(ctx, "--store-prefix", catalogtest.Prefix, "--since", since, "--count", "1", t.name))
			return float64(took.Milliseconds()), err
		}}})
		if err != nil {
			return rows, err
		}
		rows = append(rows, row{what: what, unit: "ms", goal: "1000 ms", lefts: values[0]})
	}
	return rows, nil
}

// panicking lets a benchmark use a fixture of the tests, which fails only for invalid arguments.
type panicking struct{ testing.TB }

func (panicking) Helper()           {}
func (panicking) Fatal(args ...any) { panic(fmt.Sprint(args...)) }

// writeSinceStore writes the shared objects and manifests of one broker. The segment in the middle of
// each partition has 1 MiB and indexes. The others have one record.
func writeSinceStore(ctx context.Context, root string, topics []sinceTopic) error {
	bucket := catalogtest.New(panicking{})
	replica := bucket.Replica("broker", 1, 0)
	for _, t := range topics {
		for partition := range t.partitions {
			l := replica.Log(fmt.Sprint(t.name, "-", partition))
			for i := range t.segments {
				start := uint64(i * segmentOffsets)
				last := start + segmentOffsets - 1
				content := l.Batches(last, last+1)
				if i == t.segments/2 {
					content, _, _ = segmenttest.Kafka(start, segmentOffsets/10, 10, 1024)
				}
				var indexes kafkalog.Indexes
				if len(content) > 1<<10 {
					indexes, _ = kafkalog.Replay(bytes.NewReader(content), start, nil) // the segment is valid
				}
				l.Store(start, last, content, map[string][]byte{".index": indexes.Offset, ".timeindex": indexes.Time})
				l.Markers[i].FirstTimestamp, l.Markers[i].MaxTimestamp = segmenttest.Time(start).UnixMicro(), segmenttest.Time(last).UnixMicro()
			}
		}
	}
	replica.PutManifests()
	return writeBucket(ctx, root, bucket)
}

// writeBucket writes the objects of a bucket as the files of an S3 server, and syncs them so that their
// write-back disturbs no measurement.
func writeBucket(ctx context.Context, root string, bucket *catalogtest.Bucket) error {
	dir, err := os.Open(root)
	if err != nil {
		return err
	}
	defer dir.Close()
	var g errgroup.Group
	g.SetLimit(runtime.NumCPU())
	for _, key := range bucket.Keys() {
		g.Go(func() error {
			content, _ := bucket.Bytes(key)
			path := filepath.Join(root, key)
			return errors.Join(ctx.Err(), os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644))
		})
	}
	return errors.Join(g.Wait(), unix.Syncfs(int(dir.Fd())))
}
