package main

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
)

// wideResult describes one pass of a consumer over the old topic.
type wideResult struct {
	rate, amplification, failedSends float64
}

// coldWideRows measures a Java consumer of many evicted partitions, on an otherwise idle broker.
func coldWideRows(ctx context.Context, b bench) (rows []row, _ error) {
	for _, partitions := range []int{64, 200, 640, 1000} {
		what := fmt.Sprintf("Consumer of %d evicted partitions", partitions)
		cloud, err := b.consumeWide(ctx, partitions, loopdisk.Limits{MiB: cloudMiB, IOPS: cloudIOPS})
		if err != nil {
			return nil, err
		}

		speed := row{what: what, unit: "MiB/s", left: "cloud disk", lefts: []float64{cloud.rate}}
		if partitions <= 200 {
			fast, err := b.consumeWide(ctx, partitions, loopdisk.Limits{})
			if err != nil {
				return nil, err
			}
			speed = ratioRow(what, "MiB/s", "at least 0.85", "cloud disk", cloud.rate, "fast disk", fast.rate)
		}
		rows = append(rows, speed,
			row{what: "The same, bytes downloaded per byte", goal: "at most 1.15", lefts: []float64{cloud.amplification}},
			row{what: "The same, failed sends", goal: "none", lefts: []float64{cloud.failedSends}})
	}
	return rows, nil
}

func (b bench) consumeWide(ctx context.Context, partitions int, limits loopdisk.Limits) (result wideResult, _ error) {
	s := b.backfillScenario(fmt.Sprintf("%d partitions, limit %d", partitions, limits.MiB))
	s.limits = limits
	s.rate = 0
	s.old = topicShape{partitions: partitions, segmentMiB: max(3000/partitions, 5)}
	sealed := partitions * s.old.segmentMiB
	s.oldMiB = sealed + partitions/16 // the active segments, which the disk serves, stay nearly empty

	s.duration = 0
	s.beside = func(ctx context.Context, r *diskRun) error {
		before := r.downloaded()
		reply, err := r.Do(ctx, "consume", "topic="+oldTopic, "compare=no")
		if err != nil {
			return err
		}
		result.rate = rate(reply)
		result.amplification = float64(r.downloaded()-before) / float64(sealed<<20)
		result.failedSends, err = r.Daemon.Metric(ctx, "tierfs_deferred_sends_total")
		return err
	}
	_, err := b.runOnDisk(ctx, s)
	return result, err
}
