package main

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	liveTopic  = "live"
	liveRecord = 15_000 // bytes
)

// liveLoad is a paced producer that writes to random partitions, and a consumer at the end of the
// log. A record's latency counts from the time at which it was due, so a producer that falls behind
// cannot hide that.
type liveLoad struct {
	producer, consumer *kgo.Client
	partitions, record int
	rate               atomic.Int64 // bytes per second
	stopConsumer       func()
}

// startLiveLoad connects the clients. The caller must close the load.
func startLiveLoad(ctx context.Context, bootstrap string, partitions, record int) (*liveLoad, error) {
	brokers := kgo.SeedBrokers(strings.Split(bootstrap, ",")...)
	producer, err := kgo.NewClient(brokers, kgo.DefaultProduceTopic(liveTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(5*time.Millisecond), kgo.MaxBufferedBytes(32<<20))
	if err != nil {
		return nil, err
	}
	consumer, err := kgo.NewClient(brokers, kgo.ConsumeTopics(liveTopic), kgo.FetchMinBytes(1<<20))
	if err != nil {
		producer.Close()
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	var polling sync.WaitGroup
	polling.Go(func() {
		for ctx.Err() == nil {
			consumer.PollFetches(ctx)
		}
	})
	stop := func() {
		cancel()
		polling.Wait()
	}
	return &liveLoad{producer: producer, consumer: consumer, partitions: partitions, record: record, stopConsumer: stop}, nil
}

func (l *liveLoad) close() {
	l.stopConsumer()
	l.consumer.Close()
	l.producer.Close()
}

// run sends records for some time, and returns their sorted latencies.
func (l *liveLoad) run(ctx context.Context, d time.Duration) (latencies []time.Duration, _ error) {
	if l.rate.Load() == 0 {
		return nil, pause(ctx, d)
	}
	value := make([]byte, l.record)
	rand.Read(value)

	var failed error // the client calls one callback at a time
	began := time.Now()
	for due := began; time.Since(began) < d && ctx.Err() == nil; due = due.Add(time.Duration(l.record) * time.Second / time.Duration(l.rate.Load())) {
		time.Sleep(time.Until(due))
		record := &kgo.Record{Partition: int32(mathrand.IntN(l.partitions)), Value: value}
		l.producer.Produce(ctx, record, func(_ *kgo.Record, err error) {
			latencies = append(latencies, time.Since(due))
			if err != nil {
				failed = fmt.Errorf("produce: %w", err)
			}
		})
	}
	if err := l.producer.Flush(ctx); err != nil {
		return nil, err
	}

	slices.Sort(latencies)
	return latencies, joined(failed, ctx.Err())
}

// produceOld fills the old topic as fast as it can, with equal shares for the partitions.
func produceOld(ctx context.Context, bootstrap string, partitions, mib int) error {
	const requestBytes = 1 << 20 // smaller requests would take most of a run's time
	producer, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.DefaultProduceTopic(oldTopic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(int32(max(requestBytes/(partitions+1), 64<<10))), kgo.MaxBufferedBytes(64<<20))
	if err != nil {
		return err
	}
	defer producer.Close()

	value := make([]byte, liveRecord)
	rand.Read(value)
	results := kgo.AbortingFirstErrPromise(producer)
	for i := range mib << 20 / liveRecord {
		producer.Produce(ctx, &kgo.Record{Partition: int32(i % partitions), Value: value}, results.Promise())
	}
	return results.Err()
}
