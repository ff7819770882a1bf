package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/tierfs/tierfs/integration/rig"
)

// localTopics stay out of the store, so that nothing is uploaded while they are read.
const localTopics = "[[retention.topic]]\nname = \"local*\"\ntiered_storage = false\n"

// consumerRows reads evicted topics from the embedded store.
func consumerRows(ctx context.Context, b bench) ([]row, error) {
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	return b.withConsumers(ctx, rig.FS(bucket), func(cold, local side) ([]row, error) {
		return compareAll(ctx, b.rounds, "Kafka consumer from offset 0, `fs` store", "MiB/s", cold, local)
	})
}

// coldConsumerRows reads them from a store with several latencies.
func coldConsumerRows(ctx context.Context, b bench) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	return b.withConsumers(ctx, server.at(link.Endpoint), func(cold, local side) (rows []row, err error) {
		for _, latency := range latencies {
			link.Latency(latency)
			r, err := compare(ctx, b.rounds, fmt.Sprintf("Kafka consumer from offset 0, store at %v", latency), "MiB/s", "0.8 (aim 0.95)", cold, local)
			if err != nil {
				return rows, err
			}
			rows = append(rows, r)
		}
		return rows, nil
	})
}

// withConsumers returns the rows that are measured with a warm client that reads a topic from its beginning: an evicted one of which the
// chunk cache has nothing, or a local one. Neither has a page in the mount's page cache.
func (b bench) withConsumers(ctx context.Context, store rig.Store, rows func(cold, local side) ([]row, error)) (_ []row, err error) {
	r, err := brokerRig(ctx, b.install, filepath.Join(b.root, "consumer-"+store.Name), b.binary, store, "", localTopics+fullCache)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, r.Close()) }()
	records := b.scaled(perRound)
	if err := errors.Join(produced(ctx, r, "local", records), produced(ctx, r, "cold", records), evict(ctx, r, "cold")); err != nil {
		return nil, err
	}
	consume := func(topic string) side {
		return side{name: topic, run: func(ctx context.Context) (float64, error) {
			if err := makeCold(ctx, r); err != nil {
				return 0, err
			}
			reply, err := r.Do(ctx, "consume", "topic="+topic, "compare=no")
			if err == nil && reply.Int("records") != int64(records) {
				err = fmt.Errorf("consumed %v", reply)
			}
			return rate(reply), err
		}}
	}
	if _, err := measure(ctx, warmUps, "warm a consumer up", []side{consume("local")}); err != nil {
		return nil, err
	}
	return rows(consume("cold"), consume("local"))
}

// produced makes a topic of so many records of 1 KiB.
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
