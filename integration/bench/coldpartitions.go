package main

import (
	"context"
	"fmt"
	"path/filepath"
)

const (
	fetchedPartitions = 100
	manySegment       = 4 << 20 // bytes
	manyRecords       = 4_500   // of 1 KiB, in each partition: a segment and a part of the next one
)

// coldPartitionsRows compares the time to the first record of a consumer that begins with the
// oldest record of many evicted partitions, and of as many local ones. No cache has the records.
func coldPartitionsRows(ctx context.Context, b bench) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	root := filepath.Join(b.root, "partitions")
	r, err := brokerRig(ctx, b.install, root, b.binary, server.at(link.Endpoint), "", localTopics)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, r.Close()) }()
	partitions := b.scaled(fetchedPartitions)
	var sides []side
	for _, name := range []string{"evicted", "local"} {
		topic := "topic=" + name
		_, err := r.Do(ctx, "create", topic, "min=1024", "max=1024",
			fmt.Sprint("partitions=", partitions), fmt.Sprint("config.segment.bytes=", manySegment))
		if err != nil {
			return nil, err
		}
		records := fmt.Sprint("records=", partitions*manyRecords)
		if _, err := r.Do(ctx, "produce", topic, records, "batch=65536", "linger=100"); err != nil {
			return nil, err
		}
		sides = append(sides, side{name: name, run: func(ctx context.Context) (float64, error) {
			if err := makeCold(ctx, r); err != nil {
				return 0, err
			}
			reply, err := r.Do(ctx, "first", topic, "compare=no", "offset=0")
			return float64(reply.Int("first_us")) / 1000, err
		}})
	}
	if err := evict(ctx, r, "evicted"); err != nil {
		return nil, err
	}
	link.Latency(scanLatency)
	if err := b.warmUp(ctx, r, sides[1].run); err != nil {
		return nil, err
	}
	sides[0].goal = "at most 500 ms"
	return compareAll(ctx, b.rounds, fmt.Sprintf("First record of a consumer of %d partitions, store at %v", partitions, scanLatency), "ms", sides...)
}
