package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

// localTopics stay out of the store, so that nothing is uploaded while they are read.
const localTopics = "[[retention.topic]]\nname = \"local*\"\ntiered_storage = false\n"

// consumerRows reads evicted topics from the embedded store.
func consumerRows(ctx context.Context, b bench) ([]row, error) {
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	return b.withConsumers(ctx, rig.FS(bucket), func(c consumers) ([]row, error) {
		return compareAll(ctx, b.rounds, "Kafka consumer from offset 0, `fs` store", "MiB/s", c.of("cold", nil), c.of("local", nil))
	})
}

// coldConsumerRows reads evicted topics from a store at several latencies. A consumer of local data
// that runs concurrently with raw GETs shows how much CPU time the store's server and the link
// take.
func coldConsumerRows(ctx context.Context, b bench) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	store := server.at(link.Endpoint)
	raw, err := rawS3(ctx, link.Endpoint, server.bucket)
	if err != nil {
		return nil, err
	}
	return b.withConsumers(ctx, store, func(c consumers) (rows []row, err error) {
		objects, err := store.Objects("/cold-0/", ".log")
		if err != nil {
			return nil, err
		}
		cold := c.of("cold", nil)
		crowded := c.of("local", func(ctx context.Context) error { return discardAll(ctx, raw, objects, scanWorkers) })
		cold.goal = "0.8 (aim 0.95)"
		crowded.name = "local beside raw GETs of as much"
		for _, latency := range latencies {
			link.Latency(latency)
			more, err := compareAll(ctx, b.rounds, fmt.Sprintf("Kafka consumer from offset 0, store at %v", latency), "MiB/s", cold, crowded, c.of("local", nil))
			if err != nil {
				return rows, err
			}
			rows = append(rows, more...)
		}
		at := func(latency time.Duration) side {
			return side{name: fmt.Sprint("store at ", latency), run: func(ctx context.Context) (float64, error) {
				link.Latency(latency)
				// A real store keeps its latency, so the daemon gets one fetch to measure it.
				if err := makeCold(ctx, c.r); err != nil {
					return 0, err
				}
				if err := readBlock(filepath.Join(c.r.View(), "cold-0", segment.FormatBaseOffset(0)+".log"), coldChunk); err != nil {
					return 0, err
				}
				return cold.run(ctx)
			}}
		}
		rounds := 5 * b.rounds // the rounds vary by more than the target allows
		far, err := compare(ctx, rounds, "Kafka consumer of evicted data", "MiB/s", "0.95 (aim 1.0)", at(slices.Max(latencies)), at(0))
		return append(rows, far), err
	})
}

// withConsumers returns rows that are measured with a warmed-up client that reads a topic from its
// beginning. The topic is either local, or evicted and absent from the chunk cache. Neither is in
// the page cache.
func (b bench) withConsumers(ctx context.Context, store rig.Store, rows func(consumers) ([]row, error)) (_ []row, err error) {
	r, err := brokerRig(ctx, b.install, filepath.Join(b.root, "consumer-"+store.Name), b.binary, store, "", localTopics)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, r.Close()) }()
	records := b.scaled(perRound)
	if err := errors.Join(produced(ctx, r, "local", records), produced(ctx, r, "cold", records), evict(ctx, r, "cold")); err != nil {
		return nil, err
	}
	c := consumers{r, records}
	if _, err := measure(ctx, warmUps, "warm a consumer up", []side{c.of("local", nil)}); err != nil {
		return nil, err
	}
	return rows(c)
}

// consumers read the topics "cold" and "local" of a broker, which have the same number of records.
type consumers struct {
	r       *rig.Rig
	records int
}

// of reads a topic. beside, if it is not nil, runs at the same time.
func (c consumers) of(topic string, background func(context.Context) error) side {
	return side{name: topic, run: func(ctx context.Context) (float64, error) {
		if err := makeCold(ctx, c.r); err != nil {
			return 0, err
		}
		var other errgroup.Group
		if background != nil {
			other.Go(func() error { return background(ctx) })
		}
		reply, err := c.r.Do(ctx, "consume", "topic="+topic, "compare=no")
		if err == nil && reply.Int("records") != int64(c.records) {
			err = fmt.Errorf("consumed %v", reply)
		}
		return rate(reply), joined(err, other.Wait())
	}}
}

// discardAll fetches objects with one GET per chunk and discards the data. objects maps keys to
// sizes.
func discardAll(ctx context.Context, store objstore.Store, objects map[string]int64, workers int) error {
	return fetchAll(ctx, store, objects, workers, discard)
}

// discard reads a response to its end.
func discard(r io.Reader, _ int64) error {
	_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r, make([]byte, 128<<10))
	return err
}

// fetchAll is like discardAll, but passes each response and its length to read.
func fetchAll(ctx context.Context, store objstore.Store, objects map[string]int64, workers int, read func(io.Reader, int64) error) error {
	var gets errgroup.Group
	gets.SetLimit(workers)
	for key, size := range objects {
		for off := int64(0); off < size; off += coldChunk {
			gets.Go(func() error {
				n := min(coldChunk, size-off)
				r, err := store.GetRange(ctx, key, off, n)
				if err != nil {
					return err
				}
				return joined(read(r, n), r.Close())
			})
		}
	}
	return gets.Wait()
}

// produced creates a topic with the given number of 1 KiB records.
func produced(ctx context.Context, r *rig.Rig, topic string, records int) error {
	if _, err := r.Do(ctx, "create", "topic="+topic, "min=1024", "max=1024"); err != nil {
		return err
	}
	_, err := r.Do(ctx, "produce", "topic="+topic, fmt.Sprint("records=", records), "batch=262144")
	return err
}

// evict leaves nothing of topics on the disk but their active segments.
func evict(ctx context.Context, r *rig.Rig, topics string) error {
	if err := r.Checkpointed(ctx); err != nil {
		return err
	}
	_, err := r.Daemon.Do(ctx, "evict", "--all", "--topic", topics, r.View())
	return err
}
