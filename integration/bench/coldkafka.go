package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// These groups compare Kafka's Java consumers of evicted data with the last release, on one broker that
// has a mount of each version.

// A coldShape describes a topic of 1 KiB records with one evicted segment in each partition.
type coldShape struct{ partitions, segmentMiB, batchKiB int }

func (s coldShape) records() int { return s.partitions * (s.segmentMiB<<10 + 32) }

// coldKafkaRows measures a consumer of one partition.
func coldKafkaRows(ctx context.Context, b bench) ([]row, error) {
	return b.withBothVersions(ctx, func(broker sharedBroker, mounts []*logDir, link *proxy.Link) ([]row, error) {
		current := consumerTopic{broker, mounts[0], "cold"}
		released := consumerTopic{broker, mounts[1], "released"}
		if err := fillTopics(ctx, current, released); err != nil {
			return nil, err
		}

		usualSpeed().apply(link)
		both := func(what, unit, goal string, measure func(consumerTopic, context.Context) (float64, error)) releaseCase {
			of := func(t consumerTopic) side {
				return t.side("", func(ctx context.Context) (float64, error) { return measure(t, ctx) })
			}
			return releaseCase{what, unit, goal, of(current), of(released)}
		}
		return b.againstRelease(ctx, mounts[0].d, mounts[1].d,
			both("Cold consumer of one partition", "MiB/s", "0.9", consumerTopic.consume),
			both("The same with TLS", "MiB/s", "0.9", consumerTopic.consumeWithTLS),
			both("First record after a seek", "ms", "at most 1", consumerTopic.seek))
	})
}

func (t consumerTopic) consumeWithTLS(ctx context.Context) (float64, error) {
	reply, err := consumeTopic(ctx, t.broker.Rig, t.broker.Bootstrap(), t.name, consumedRecords, t.broker.Broker.TLS()...)
	return rate(reply), err
}

// coldKafkaWideRows measures a consumer of too many partitions for read-ahead in whole chunks.
func coldKafkaWideRows(ctx context.Context, b bench) ([]row, error) {
	return b.compareShapes(ctx, b.rounds, backfillFigures, coldShape{64, 8, 64}, coldShape{200, 4, 64})
}

// coldKafkaWidestRows measures a backfill of 4 GiB, whose next fetches do not fit into fetch.memory.
func coldKafkaWidestRows(ctx context.Context, b bench) ([]row, error) {
	return b.compareShapes(ctx, 1, backfillFigures, coldShape{1000, 4, 64})
}

// coldKafkaShareRows measures the only member of a share group, with the producer's default batch size.
func coldKafkaShareRows(ctx context.Context, b bench) ([]row, error) {
	return b.compareShapes(ctx, 1, shareFigures, coldShape{1, 64, 16})
}

// shapeFigures returns the rows of a shape, and the function that measures them on one topic.
type shapeFigures func(coldShape, *proxy.Link) ([]row, func(context.Context, consumerTopic) ([]float64, error))

// compareShapes fills a topic of each shape in both mounts, and compares their figures.
func (b bench) compareShapes(ctx context.Context, rounds int, figures shapeFigures, shapes ...coldShape) ([]row, error) {
	return b.withBothVersions(ctx, func(broker sharedBroker, mounts []*logDir, link *proxy.Link) (all []row, _ error) {
		for i, shape := range shapes {
			shape.partitions = max(1, b.scaled(shape.partitions))
			rows, measure := figures(shape, link)
			for j := range rows {
				rows[j].left, rows[j].right = "tierfs", lastRelease
			}

			var sides []func(context.Context) ([]float64, error)
			for j, mount := range mounts {
				topic := consumerTopic{broker, mount, fmt.Sprintf("shape%d-mount%d", i, j)}
				if err := topic.fill(ctx, shape); err != nil {
					return nil, err
				}
				sides = append(sides, func(ctx context.Context) ([]float64, error) {
					values, err := measure(ctx, topic)
					return values, joined(err, topic.makeCold(ctx))
				})
			}

			usualSpeed().apply(link)
			rows, err := compareFigures(ctx, rounds, rows, sides[0], sides[1])
			if err != nil {
				return nil, err
			}
			all = append(all, rows...)
		}
		return all, nil
	})
}

// fill creates, fills and evicts the topic.
func (t consumerTopic) fill(ctx context.Context, shape coldShape) error {
	err := t.broker.create(ctx, t.dir, t.name, "min=1024", "max=1024",
		fmt.Sprint("partitions=", shape.partitions), fmt.Sprint("config.segment.bytes=", shape.segmentMiB<<20))
	if err != nil {
		return err
	}

	_, err = t.broker.Do(ctx, "produce", "topic="+t.name, fmt.Sprint("records=", shape.records()), fmt.Sprint("batch=", shape.batchKiB<<10),
		"linger=1000", "client.buffer.memory=268435456")
	if err != nil {
		return err
	}
	if err := rig.Checkpointed(ctx, t.dir.path); err != nil {
		return err
	}
	if _, err := t.dir.d.Do(ctx, "evict", "--all", "--topic", t.name, t.dir.path); err != nil {
		return err
	}
	return t.makeCold(ctx)
}

func backfillFigures(shape coldShape, link *proxy.Link) ([]row, func(context.Context, consumerTopic) ([]float64, error)) {
	rows := []row{
		{what: fmt.Sprintf("Cold consumer of %d partitions", shape.partitions), unit: "MiB/s", goal: "1"},
		{what: "The same, bytes downloaded", unit: "per byte"},
		{what: "The same, failed sends", unit: "sends"},
		{what: "The same, page cache taken", unit: "MiB"},
	}

	return rows, func(ctx context.Context, t consumerTopic) ([]float64, error) {
		counters := func() (downloaded, failed, cached float64, _ error) {
			failed, err := t.dir.d.Metric(ctx, "tierfs_deferred_sends_total")
			pages, pagesErr := demandedBelow(t.dir.path, t.dir.backingDir)
			return float64(link.Downloaded()), failed, float64(pages) / (1 << 20), joined(err, pagesErr)
		}

		downloadedBefore, failedBefore, cachedBefore, err := counters()
		if err != nil {
			return nil, err
		}
		reply, err := consumeTopic(ctx, t.broker.Rig, t.broker.Bootstrap(), t.name, shape.records())
		if err != nil {
			return nil, err
		}
		downloaded, failed, cached, err := counters()

		perByte := (downloaded - downloadedBefore) / float64(shape.partitions*shape.segmentMiB<<20)
		return []float64{rate(reply), perByte, failed - failedBefore, cached - cachedBefore}, err
	}
}

// demandedBelow returns the sum of [demandedBytes] for all files below some directories.
func demandedBelow(dirs ...string) (total int64, err error) {
	for _, dir := range dirs {
		err = joined(err, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err == nil && e.Type().IsRegular() {
				var n int64
				n, err = demandedBytesAt(path)
				total += n
			}
			if errors.Is(err, fs.ErrNotExist) { // a checkpoint or a chunk has been replaced
				return nil
			}
			return err
		}))
	}
	return total, err
}

func shareFigures(shape coldShape, link *proxy.Link) ([]row, func(context.Context, consumerTopic) ([]float64, error)) {
	rows := []row{
		{what: "Cold share group of one consumer", unit: "records/s", goal: "5,000 records/s"},
		{what: "The same, bytes downloaded", unit: "per byte"},
	}

	groups := 0
	return rows, func(ctx context.Context, t consumerTopic) ([]float64, error) {
		groups++
		before := link.Downloaded()
		reply, err := t.broker.Do(ctx, "share", "topic="+t.name, fmt.Sprint("group=group-", groups))
		if err != nil {
			return nil, err
		}
		if reply.Int("missing") != 0 {
			return nil, fmt.Errorf("the share group of %s lacks records: %v", t.name, reply)
		}

		perByte := float64(link.Downloaded()-before) / float64(shape.segmentMiB<<20)
		return []float64{float64(reply.Int("records")) / reply.Duration("ms").Seconds(), perByte}, nil
	}
}
