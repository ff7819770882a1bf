package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/replica"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

const (
	// delayPoll does not divide the backup's interval, so the records meet all phases of the two.
	delayPoll    = 2 * time.Second
	delaySpacing = 100 * time.Millisecond // between two records
)

// serveDelayRows measures the time from the broker's acknowledgment of a record to its delivery by a
// read replica. A round is one interval of the backup.
func serveDelayRows(ctx context.Context, b bench) ([]row, error) {
	t := servedTopic{"followed", 1, 1, segmentBytes}
	acknowledged := make([]time.Time, b.rounds*int(servedBackupInterval/delaySpacing))
	delivered := make([]time.Time, len(acknowledged))

	return b.withServeRun(ctx, []servedTopic{t}, func(s *serveRun) ([]row, error) {
		err := b.withReplica(ctx, s.reader.serve("--poll-interval", delayPoll.String()), func(server *replica.Server) error {
			both, ctx := errgroup.WithContext(ctx)
			both.Go(func() error { return timeAcknowledgments(ctx, s.r.Bootstrap(), t, acknowledged) })
			both.Go(func() error { return timeDeliveries(ctx, server, t, delivered) })
			return both.Wait()
		})
		if err != nil {
			return nil, err
		}

		var delays []float64
		for i := range delivered {
			delays = append(delays, delivered[i].Sub(acknowledged[i]).Seconds())
		}
		what := fmt.Sprintf("From acknowledgment to delivery, backup every %v, poll every %v", servedBackupInterval, delayPoll)
		return []row{{what: what, unit: "s", goal: fmt.Sprint("at most ", 2*servedBackupInterval+delayPoll), lefts: delays}}, nil
	})
}

// timeAcknowledgments produces one record for each of the times, and sets them.
func timeAcknowledgments(ctx context.Context, broker string, t servedTopic, times []time.Time) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		return err
	}
	defer client.Close()

	for i := range times {
		if err := client.ProduceSync(ctx, &kgo.Record{Topic: t.name}).FirstErr(); err != nil {
			return err
		}
		times[i] = time.Now()

		if err := pause(ctx, delaySpacing); err != nil {
			return err
		}
	}
	return nil
}

// timeDeliveries sets the times at which the records of timeAcknowledgments arrive.
func timeDeliveries(ctx context.Context, server *replica.Server, t servedTopic, times []time.Time) error {
	first := int64(t.records)
	client, err := partitionConsumer(server.Address, t.name, 0, first)
	if err != nil {
		return err
	}
	defer client.Close()

	for slices.ContainsFunc(times, time.Time.IsZero) {
		records, err := pollReplica(ctx, server, client)
		if err != nil {
			return err
		}
		for _, r := range records {
			times[r.Offset-first] = time.Now()
		}
	}
	return nil
}

// serveIdleRows measures a read replica without clients beside a large cluster.
func serveIdleRows(ctx context.Context, b bench) ([]row, error) {
	size := catalogtest.Large{Volumes: 100, Replicas: b.scaled(clusterReplicas), Readable: 1}
	topic, _ := catalogtest.LargeTopic(0)
	return b.atClusterSize(ctx, size, []clusterMeasurement{idleReplica("all topics"), idleReplica("one topic", "--topic", topic)})
}

func idleReplica(selected string, flags ...string) clusterMeasurement {
	return func(c *largeCluster, ctx context.Context) (rows []row, err error) {
		reader, err := c.storeReader(c.store)
		if err != nil {
			return nil, err
		}

		began := time.Now()
		err = c.withReplica(ctx, reader.serve(flags...), func(server *replica.Server) error {
			startup := time.Since(began).Seconds()

			// All volumes change, as they do in a running cluster.
			for _, v := range c.volumes {
				v.Claim(0)
			}
			c.server.requests.Store(0)
			if err := pause(ctx, time.Minute+time.Second); err != nil {
				return err
			}
			requests := float64(c.server.requests.Load())

			peak, err := peakMemory(server)
			what := "idle read replica of " + selected
			rows = []row{
				{what: what, unit: "requests a minute", goal: "at most 3", lefts: []float64{requests}},
				{what: what, left: "startup", unit: "s", lefts: []float64{startup}},
				{what: what, left: "peak RSS", unit: "MiB", lefts: []float64{peak}},
			}
			return err
		})
		return rows, err
	}
}
