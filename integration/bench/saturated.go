package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/integration/internal/proxy"
)

const (
	saturatedMiB = 40 // per second, of the whole link
	// settledBackfill is the number of bytes after which a backfill has its full read-ahead.
	settledBackfill = 96 << 20
)

// saturatedSide is one version's topics on a link that a single backfill saturates.
type saturatedSide struct {
	sought, backfilled consumerTopic
	produced           string
}

// saturatedRows compares what a backfill on a saturated link does to other clients with the last release.
func saturatedRows(ctx context.Context, b bench) ([]row, error) {
	return b.withBothVersions(ctx, func(broker sharedBroker, mounts []*logDir, link *proxy.Link) ([]row, error) {
		var sides []saturatedSide
		for i, m := range mounts {
			s := saturatedSide{
				sought:     consumerTopic{broker, m, fmt.Sprint("sought", i)},
				backfilled: consumerTopic{broker, m, fmt.Sprint("backfilled", i)},
				produced:   fmt.Sprint("local", i),
			}
			err := joined(
				fillTopics(ctx, s.sought, s.backfilled),
				broker.create(ctx, m, s.produced, "min=1024", "max=1024"),
			)
			if err != nil {
				return nil, err
			}
			sides = append(sides, s)
		}
		usualSpeed().apply(link)
		link.Bandwidth(saturatedMiB << 20)
		beside := fmt.Sprintf(", beside a backfill on a link of %d MiB/s", saturatedMiB)
		return compareFigures(ctx, b.rounds, []row{
			{what: "Download for a seek", unit: "MiB", left: "tierfs", right: lastRelease},
			{what: "First record after a seek" + beside, unit: "ms", left: "tierfs", right: lastRelease},
			{what: "Producer p99" + beside, unit: "µs", left: "tierfs", right: lastRelease},
		}, sides[0].measure, sides[1].measure)
	})
}

func (s saturatedSide) fetched(ctx context.Context) (float64, error) {
	return s.sought.dir.d.Metric(ctx, "tierfs_fetched_bytes_total")
}

// seekDownload returns the MiB that a seek downloads on an idle link.
func (s saturatedSide) seekDownload(ctx context.Context) (float64, error) {
	before, err := s.fetched(ctx)
	if err != nil {
		return 0, err
	}
	if _, err := s.sought.seek(ctx); err != nil {
		return 0, err
	}
	after := before
	err = until(ctx, time.Second, func() (_ bool, err error) {
		last := after
		after, err = s.fetched(ctx)
		return after == last, err
	})
	return (after - before) / seeks / (1 << 20), joined(err, s.sought.makeCold(ctx))
}

// measure returns the figures of saturatedRows.
func (s saturatedSide) measure(ctx context.Context) ([]float64, error) {
	download, err := s.seekDownload(ctx)
	if err != nil {
		return nil, err
	}
	before, err := s.fetched(ctx)
	if err != nil {
		return nil, err
	}
	broker := s.sought.broker
	backfill := broker.Go("consume", "topic="+s.backfilled.name, "compare=no")
	err = until(ctx, 100*time.Millisecond, func() (bool, error) {
		now, err := s.fetched(ctx)
		return now-before >= settledBackfill || backfill.Ended(), err
	})
	if err != nil {
		return nil, err
	}
	first, seekErr := s.sought.seek(ctx)
	p99, produceErr := pacedP99(ctx, broker.Rig, s.produced, concurrentPace, concurrentWarmup, concurrentRecords-concurrentWarmup)
	if backfill.Ended() {
		err = errors.New("the backfill ended before what was measured beside it")
	}
	_, waitErr := backfill.Wait(ctx)
	err = errors.Join(err, seekErr, produceErr, waitErr, s.sought.makeCold(ctx), s.backfilled.makeCold(ctx))
	return []float64{download, first, p99}, err
}
