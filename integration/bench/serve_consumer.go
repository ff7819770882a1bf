package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/replica"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
)

// servedRecords is the size of a backfilled topic: ten segments, and a little more.
const servedRecords = 640 << 10

// A clientMeasurement uses the server at an address, which is the broker or a read replica.
type clientMeasurement func(ctx context.Context, address string) (float64, error)

// backfilledTopics returns a topic with one partition, and one with 20.
func backfilledTopics() (single, wide servedTopic) {
	return servedTopic{"single", 1, servedRecords, segmentBytes}, servedTopic{"wide", 20, servedRecords / 20, segmentBytes / 2}
}

// serveConsumerRows compares Java's consumer of a read replica with that of a broker with evicted data.
func serveConsumerRows(ctx context.Context, b bench) ([]row, error) {
	single, wide := backfilledTopics()
	return b.withServeRun(ctx, []servedTopic{single, wide}, func(s *serveRun) (rows []row, err error) {
		warm := func(ctx context.Context) (float64, error) { return s.consume(wide)(ctx, s.r.Bootstrap()) }
		if err := joined(b.warmUp(ctx, s.r, warm), makeCold(ctx, s.r)); err != nil {
			return nil, err
		}

		for _, t := range []servedTopic{single, wide} {
			what := "Consumer from offset 0, " + human.Quantity(int64(t.partitions), "partition")
			r, err := compare(ctx, b.rounds, what, "MiB/s", "1.2", s.throughReplica(s.consume(t)), s.throughBroker(s.consume(t)))
			if err != nil {
				return nil, err
			}
			rows = append(rows, r)
		}

		floor, err := s.seekFloor(single)
		if err != nil {
			return nil, err
		}
		served := s.throughReplica(s.seek(single))
		served.goal = "at most 1.2"
		more, err := compareAll(ctx, b.rounds, "First record after a seek", "ms", served, floor, s.throughBroker(s.seek(single)))
		return append(rows, more...), err
	})
}

// seekFloor measures two GETs in a row, of about the sizes of an index and of a batch. A broker has the
// index on its disk.
func (s *serveRun) seekFloor(t servedTopic) (side, error) {
	segments, err := s.store.Objects(t.name, ".log")
	if err != nil {
		return side{}, err
	}
	key := slices.Min(slices.Collect(maps.Keys(segments)))

	return side{name: "two raw GETs", run: func(ctx context.Context) (float64, error) {
		began := time.Now()
		for _, size := range []int64{20 << 10, 64 << 10} {
			if _, err := objstore.ReadRange(ctx, s.store.Client, key, 0, size); err != nil {
				return 0, err
			}
		}
		return milliseconds(time.Since(began)), nil
	}}, nil
}

// serveBackfillRows measures what a backfill costs: the latency of a producer on the broker, and the
// downloads of a read replica.
func serveBackfillRows(ctx context.Context, b bench) ([]row, error) {
	single, wide := backfilledTopics()
	tails := servedTopic{"tails", 20, 16 << 10, 1 << 30}
	topics := []servedTopic{single, wide, tails}

	return b.withServeRun(ctx, topics, func(s *serveRun) ([]row, error) {
		if _, err := s.r.Do(ctx, "create", "topic="+pacedTopic, "min=1024", "max=1024"); err != nil {
			return nil, err
		}
		beside := s.producerBeside(wide, single)
		what := fmt.Sprintf("Producer p99 at %d records/s, beside a backfill", concurrentPace)
		rows, err := compareAll(ctx, b.rounds, what, "ms", s.throughReplica(beside), s.throughBroker(beside), side{name: "no backfill", run: s.producerP99})
		if err != nil {
			return nil, err
		}

		for i, name := range []string{"one partition", "20 partitions", "20 tails"} {
			before := s.replicaLink.Downloaded()
			speed, err := s.throughReplica(s.consume(topics[i])).run(ctx)
			if err != nil {
				return nil, err
			}

			ratio := s.downloadRatio(before, topics[i])
			name = fmt.Sprintf("%s at %.0f MiB/s", name, speed)
			rows = append(rows, row{what: "Bytes downloaded per byte served", goal: "at most 1.2", left: name, lefts: []float64{ratio}})
		}
		return rows, nil
	})
}

// serveUnluckyRows compares a backfill from an unlucky store with one from a perfect store.
func serveUnluckyRows(ctx context.Context, b bench) ([]row, error) {
	single, _ := backfilledTopics()
	return b.withServeRun(ctx, []servedTopic{single}, func(s *serveRun) ([]row, error) {
		luck := proxy.NewBadLuck(b.seed) // for all rounds, so that each meets other faults
		unlucky := s.throughReplica(func(ctx context.Context, address string) (float64, error) {
			s.replicaLink.BadLuck(luck)
			defer s.replicaLink.BadLuck(nil)
			return s.consume(single)(ctx, address)
		})
		perfect := s.throughReplica(s.consume(single))
		unlucky.name, perfect.name = "unlucky store", "perfect store"

		r, err := compare(ctx, b.rounds, "Consumer of a read replica from offset 0", "MiB/s", "0.85", unlucky, perfect)
		fmt.Fprintln(os.Stderr, "stalled GETs, including the uncounted round:", luck.Stalls())
		return []row{r}, err
	})
}

// downloadRatio divides what read replicas have downloaded since an earlier count by the size of a
// topic's values.
func (s *serveRun) downloadRatio(before int64, t servedTopic) float64 {
	return float64(s.replicaLink.Downloaded()-before) / float64(t.partitions*t.records<<10)
}

func (s *serveRun) throughReplica(measure clientMeasurement) side {
	return side{name: "read replica", run: func(ctx context.Context) (result float64, err error) {
		err = s.b.withReplica(ctx, s.reader.serve(), func(server *replica.Server) error {
			result, err = measure(ctx, server.Address)
			return err
		})
		return result, err
	}}
}

func (s *serveRun) throughBroker(measure clientMeasurement) side {
	return side{name: "broker", run: func(ctx context.Context) (float64, error) {
		result, err := measure(ctx, s.r.Bootstrap())
		return result, joined(err, makeCold(ctx, s.r))
	}}
}

// consume measures the MiB/s of a consumer of a whole topic.
func (s *serveRun) consume(t servedTopic) clientMeasurement {
	return func(ctx context.Context, address string) (float64, error) {
		reply, err := consumeTopic(ctx, s.r, address, t.name, t.partitions*t.records)
		return rate(reply), err
	}
}

// seek measures the milliseconds to the first record.
func (s *serveRun) seek(t servedTopic) clientMeasurement {
	return func(ctx context.Context, address string) (float64, error) {
		return seekTopic(ctx, s.r, address, t.name)
	}
}

// pacedTopic gets the records of producerP99. It is not tiered.
const pacedTopic = "local-paced"

// producerP99 returns the latency of a producer on the broker, in milliseconds.
func (s *serveRun) producerP99(ctx context.Context) (float64, error) {
	const leadIn, timed = concurrentPace / 2, 2 * concurrentPace
	p99, err := pacedP99(ctx, s.r, pacedTopic, concurrentPace, leadIn, timed)
	return p99 / 1000, err
}

// producerBeside is producerP99 while a consumer reads some topics at full speed.
func (s *serveRun) producerBeside(topics ...servedTopic) clientMeasurement {
	return func(ctx context.Context, address string) (float64, error) {
		measured := make(chan struct{})
		var backfill errgroup.Group
		backfill.Go(func() error {
			for _, t := range topics {
				if _, err := s.consume(t)(ctx, address); err != nil {
					return err
				}
				select {
				case <-measured:
					return nil
				default:
				}
			}
			return errors.New("the backfill ended before what was measured beside it")
		})

		p99, err := s.producerP99(ctx)
		close(measured)
		return p99, joined(err, backfill.Wait())
	}
}
