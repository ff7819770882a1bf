package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

const (
	seeks             = 3         // of a round, each into another segment
	seekRecords       = 224 << 10 // of 1 KiB: three segments and a part
	fetchedPartitions = 100
	manySegment       = 4 << 20 // bytes
	manyRecords       = 4_500   // of 1 KiB, in each partition: a segment and a part of the next one
	kernelReads       = 2 << 20 // bytes that the kernel requests, with its read-ahead, for a send of 1 MiB
)

// seekRun is a broker whose consumers ask for evicted records that nothing has read before.
type seekRun struct {
	r    *rig.Rig
	link *proxy.Link
	raw  objstore.Store
	key  string // of an object
}

// coldSeekRows compares how long a consumer waits for its first record with how long one GET takes.
func coldSeekRows(ctx context.Context, b bench) (rows []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	store := server.at(link.Endpoint)
	r, err := brokerRig(ctx, b.install, filepath.Join(b.root, "seek"), b.binary, store, "", localTopics)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, r.Close()) }()
	s := seekRun{r: r, link: link}
	if err := s.produce(ctx, b); err != nil {
		return nil, err
	}
	objects, err := store.Objects("/one-0/", ".log")
	if err != nil {
		return nil, err
	}
	for s.key = range objects {
		break
	}
	s.raw, err = rawS3(ctx, link.Endpoint, server.bucket)
	if err != nil {
		return nil, err
	}
	link.Latency(scanLatency)
	get := side{name: "raw GET", run: s.get}
	one, err := compare(ctx, b.rounds, fmt.Sprintf("first record after a cold seek, store at %v", scanLatency), "ms", "at most 1.5 (aim 1.2)",
		side{name: "consumer", run: func(ctx context.Context) (float64, error) { return s.seek(ctx, max(1, b.scaled(seeks))) }}, get)
	if err != nil {
		return nil, err
	}
	what := fmt.Sprintf("first record of a consumer of %d cold partitions, store at %v", b.partitions(), scanLatency)
	cold := side{name: "consumer", goal: "at most 500 ms (aim 300 ms)", run: s.first("many")}
	if objects, err = store.Objects("/many-", ".log"); err != nil {
		return nil, err
	}
	floor := side{name: "floor: raw GETs of the headers, then local partitions beside raw GETs", run: s.bestPossible(b.root, objects)}
	local := side{name: "local partitions", run: s.first("local")}
	if _, err := measure(ctx, warmUps, "warm a consumer up", []side{local}); err != nil {
		return nil, err
	}
	many, err := compareAll(ctx, 3*b.rounds, what, "ms", cold, floor, local, get)
	return append([]row{one}, many...), err
}

// partitions returns the partition count of the topics that first reads.
func (b bench) partitions() int { return b.scaled(fetchedPartitions) }

// produce makes a topic of one partition and one of many, and evicts both. A second topic of many
// partitions stays local.
func (s *seekRun) produce(ctx context.Context, b bench) error {
	if err := produced(ctx, s.r, "one", seekRecords); err != nil {
		return err
	}
	partitions := b.partitions()
	for _, topic := range []string{"topic=many", "topic=local"} {
		_, err := s.r.Do(ctx, "create", topic, "min=1024", "max=1024", fmt.Sprint("partitions=", partitions), fmt.Sprint("config.segment.bytes=", manySegment))
		if err == nil {
			_, err = s.r.Do(ctx, "produce", topic, fmt.Sprint("records=", partitions*manyRecords), "batch=65536", "linger=100")
		}
		if err != nil {
			return err
		}
	}
	return joined(evict(ctx, s.r, "one"), evict(ctx, s.r, "many"))
}

// seek returns the median time to the first record, for seeks into the middle of count segments.
func (s *seekRun) seek(ctx context.Context, count int) (float64, error) {
	if err := makeCold(ctx, s.r); err != nil {
		return 0, err
	}
	var took []float64
	for n := range count {
		reply, err := s.r.Do(ctx, "first", "topic=one", "compare=no", fmt.Sprint("offset=", (2*n+1)*segmentBytes/2048))
		if err != nil {
			return 0, err
		}
		took = append(took, float64(reply.Int("first_us"))/1000)
	}
	return median(took), nil
}

// first measures the time to the first record of a consumer that begins with the oldest record of all
// partitions. No cache has the records.
func (s *seekRun) first(topic string, words ...string) func(context.Context) (float64, error) {
	return func(ctx context.Context) (float64, error) {
		if err := makeCold(ctx, s.r); err != nil {
			return 0, err
		}
		reply, err := s.r.Do(ctx, "first", append(words, "topic="+topic, "compare=no", "offset=0")...)
		return float64(reply.Int("first_us")) / 1000, err
	}
}

// bestPossible measures the work that a first response needs with the mount's default kernel read-ahead.
// Kafka reads a batch header in every partition before it responds. It then sends the records of
// half of the partitions, while the data that the kernel requests for them is downloaded and
// verified. objects has the first segment of each partition.
func (s *seekRun) bestPossible(dir string, objects map[string]int64) func(context.Context) (float64, error) {
	signal := filepath.Join(dir, "measuring")
	keys := slices.Collect(maps.Keys(objects))
	fetch := func(ctx context.Context, keys []string, n int64) error {
		prefixes := map[string]int64{}
		for _, key := range keys {
			prefixes[key] = min(n, objects[key])
		}
		return fetchAll(ctx, s.raw, prefixes, len(keys), verifyPrefix)
	}
	return func(ctx context.Context) (float64, error) {
		began := time.Now()
		if err := fetch(ctx, keys, randomRead); err != nil {
			return 0, err
		}
		headers := milliseconds(time.Since(began))
		var local, download float64
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() (err error) {
			local, err = s.first("local", "signal="+signal)(ctx)
			return err
		})
		group.Go(func() error {
			if err := until(ctx, 2*time.Millisecond, func() (bool, error) { return removed(signal) }); err != nil {
				return err
			}
			began := time.Now()
			err := fetch(ctx, keys[:len(keys)/2], kernelReads)
			download = milliseconds(time.Since(began))
			return err
		})
		err := group.Wait()
		return headers + max(local, download), err
	}
}

// verifyPrefix verifies the whole batches in the first n bytes of a partition.
func verifyPrefix(r io.Reader, n int64) error {
	if _, err := segment.Walk(r, n, 0, segment.Kafka, nil); err != nil && !errors.Is(err, segment.ErrTorn) {
		return err
	}
	_, err := io.Copy(io.Discard, r)
	return err
}

// removed removes a file, and reports whether the file existed.
func removed(path string) (bool, error) {
	err := os.Remove(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// get returns the median time of some GETs of 64 KiB.
func (s *seekRun) get(ctx context.Context) (float64, error) {
	c := coldRun{raw: s.raw}
	return timed(seeks, func(n int) error { return c.get(ctx, s.key, int64(n)*coldChunk/2, make([]byte, randomRead)) }, func(int) error { return nil })
}
