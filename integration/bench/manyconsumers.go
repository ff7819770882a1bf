package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"time"

	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
)

const (
	fewConsumers, manyConsumers = 8, 50
	consumerPartitions          = 8     // of each consumer's topic
	consumerRecords             = 1_100 // of 1 KiB in each partition, of which about 1,000 are evicted
	consumerLatency             = 100 * time.Millisecond
	defaultHandlers             = 8 // Kafka's num.io.threads
	manyHandlers                = 32
)

// manyConsumersRows measures the longest send of producers while each of several consumers reads
// its own evicted partitions from a store that responds.
func manyConsumersRows(ctx context.Context, b bench) ([]row, error) {
	return b.withProducers(ctx, func(o *outageRun) ([]row, error) {
		if err := o.evictConsumerTopics(ctx); err != nil {
			return nil, err
		}
		what := fmt.Sprintf("Longest send of a producer, store at %v", consumerLatency)
		idle := side{name: "idle broker", run: func(ctx context.Context) (float64, error) {
			longest, err := o.longestSend(ctx, []string{"bootstrap=" + o.r.Bootstrap()})
			return float64(longest.Milliseconds()), err
		}}
		few := o.duringConsumers(fewConsumers, defaultHandlers)
		few.goal = "at most idle + 500 ms"
		rows, err := compareAll(ctx, b.rounds, what, "ms", few, o.duringConsumers(manyConsumers, defaultHandlers), idle)
		if err != nil {
			return nil, err
		}
		if err := o.raiseHandlers(ctx); err != nil {
			return nil, err
		}
		raised, err := compareAll(ctx, b.rounds, what, "ms", o.duringConsumers(manyConsumers, manyHandlers), idle)
		return append(rows, raised...), err
	})
}

// evictConsumerTopics creates and evicts one topic for each consumer, and slows the store down.
func (o *outageRun) evictConsumerTopics(ctx context.Context) error {
	for i := range manyConsumers {
		topic := fmt.Sprint("topic=cold-", i)
		// The timestamps of a partition's records are a millisecond apart.
		_, err := o.r.Do(ctx, "create", topic, fmt.Sprint("partitions=", consumerPartitions),
			"min=1024", "max=1024", "config.segment.ms=1024")
		if err != nil {
			return err
		}
		records := fmt.Sprint("records=", consumerRecords*consumerPartitions)
		_, err = o.r.Do(ctx, "produce", topic, records, "batch=65536")
		if err != nil {
			return err
		}
	}
	if err := joined(evict(ctx, o.r, "cold-*"), o.r.Client.Yield()); err != nil {
		return err
	}
	o.store.Latency(consumerLatency)
	return o.store.Set(ctx, proxy.Slow)
}

// duringConsumers measures the longest send from before the first consumer starts until the last
// one has all of its records.
func (o *outageRun) duringConsumers(consumers, handlers int) side {
	name := fmt.Sprintf("%d cold consumers, %d request handlers", consumers, handlers)
	return side{name: name, run: func(ctx context.Context) (float64, error) {
		if err := makeCold(ctx, o.r); err != nil {
			return 0, err
		}
		producers := o.produce([]string{"bootstrap=" + o.r.Bootstrap()})
		for _, producer := range producers {
			if err := producer.Acked(ctx, 1); err != nil {
				return 0, err
			}
		}
		began := time.Now()
		if err := o.consumeAll(ctx, consumers); err != nil {
			return 0, err
		}
		fmt.Fprintf(os.Stderr, "%s: consumed in %v\n", name, time.Since(began).Round(time.Millisecond))
		for _, producer := range producers {
			if _, err := producer.Stop(ctx); err != nil {
				return 0, err
			}
		}
		longest, err := longestOf(ctx, producers)
		return float64(longest.Milliseconds()), err
	}}
}

// consumeAll reads the first topics at the same time, each with a consumer of its own.
func (o *outageRun) consumeAll(ctx context.Context, topics int) error {
	var consumers []*kafkaserver.Call
	for i := range topics {
		consumers = append(consumers, o.r.Go("consume", fmt.Sprint("topic=cold-", i), "compare=no"))
	}
	for _, consumer := range consumers {
		if _, err := consumer.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// raiseHandlers restarts the broker with manyHandlers request handlers.
func (o *outageRun) raiseHandlers(ctx context.Context) error {
	settings := maps.Clone(brokerSettings)
	settings["num.io.threads"] = fmt.Sprint(manyHandlers)
	if err := joined(o.r.Broker.Stop(), o.r.Broker.Configure(settings)); err != nil {
		return err
	}
	return o.r.Broker.Start(ctx)
}
