package main

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// A wideStep is one measurement on a broker whose old topic is evicted. It begins with empty caches,
// on a fast disk.
type wideStep func(context.Context, *diskRun) ([]row, error)

// coldWideRows measures a Java consumer of many evicted partitions.
func coldWideRows(ctx context.Context, b bench) (rows []row, _ error) {
	scenario := func(partitions int, steps ...wideStep) diskScenario {
		s := b.wideScenario(partitions)
		s.beside = func(ctx context.Context, r *diskRun) error {
			for _, step := range steps {
				more, err := step(ctx, r)
				if err != nil {
					return err
				}
				rows = append(rows, more...)
			}
			return nil
		}
		return s
	}

	_, err := b.runOnDisk(ctx,
		scenario(64, compareDisks, pacedBackfill), scenario(200, compareDisks, resumeGroup),
		scenario(640, backfillOnCloudDisk), scenario(1000, backfillOnCloudDisk))
	return rows, err
}

func (b bench) wideScenario(partitions int) diskScenario {
	s := b.backfillScenario(fmt.Sprint(partitions, " partitions"))
	s.limits = loopdisk.Limits{}
	s.rate, s.duration = 0, 0
	s.old = topicShape{partitions: partitions, segmentMiB: max(2048/partitions, 3)}
	s.oldMiB = partitions*s.old.segmentMiB + partitions/16 // the active segments stay nearly empty
	return s
}

// backfillOnCloudDisk reads the old topic once. Its first row is the speed.
func backfillOnCloudDisk(ctx context.Context, r *diskRun) ([]row, error) {
	before := r.downloaded()
	speed, err := r.backfill(ctx, cloudLimits())
	if err != nil {
		return nil, err
	}

	perByte := float64(r.downloaded()-before) / float64(r.old.partitions*r.old.segmentMiB<<20)
	failed, err := r.Daemon.Metric(ctx, "tierfs_deferred_sends_total")
	return []row{
		{what: "Cold consumer of " + r.name, unit: "MiB/s", left: "cloud disk", lefts: []float64{speed}},
		{what: "The same, bytes downloaded per byte", goal: "at most 1.15", lefts: []float64{perByte}},
		{what: "The same, failed sends", goal: "none", lefts: []float64{failed}},
	}, err
}

func compareDisks(ctx context.Context, r *diskRun) ([]row, error) {
	if _, err := r.backfill(ctx, loopdisk.Limits{}); err != nil { // for the JIT compiler
		return nil, err
	}
	rows, err := backfillOnCloudDisk(ctx, r)
	if err != nil {
		return nil, err
	}
	fast, err := r.backfill(ctx, loopdisk.Limits{})
	rows[0].right, rows[0].rights, rows[0].goal = "fast disk", []float64{fast}, "at least 0.85"
	return rows, err
}

// backfill reads the old topic, empties the caches again, and returns the MiB/s.
func (r *diskRun) backfill(ctx context.Context, limits loopdisk.Limits) (float64, error) {
	if err := r.disk.Limit(limits); err != nil {
		return 0, err
	}

	// A real store takes none of the broker's page cache, in which the next fetches wait.
	consumer := r.Go("consume", "topic="+oldTopic, "compare=no")
	dropErr := until(ctx, 2*time.Second, func() (bool, error) { return consumer.Ended(), rig.DropPages(r.bucketDir) })
	reply, err := consumer.Wait(ctx)
	if err := joined(err, dropErr); err != nil {
		return 0, err
	}
	return rate(reply), joined(r.disk.Limit(loopdisk.Limits{}), dropCaches(ctx, r.Daemon))
}

// pacedBackfill measures a producer beside a consumer that reads at half of its speed. It leaves the
// old topic local.
func pacedBackfill(ctx context.Context, r *diskRun) ([]row, error) {
	speed, err := r.backfill(ctx, loopdisk.Limits{})
	if err != nil {
		return nil, err
	}
	r.load.rate.Store(liveRate / 8) // the full rate would take the CPU time that the consumer needs
	if _, err := r.load.run(ctx, diskLeadIn); err != nil {
		return nil, err
	}

	evicted, err := r.p99BesideConsumer(ctx, speed/2)
	if err != nil {
		return nil, err
	}
	if err := joined(command("rehydrate", "--topic", oldTopic)(ctx, r), makeCold(ctx, r.Rig)); err != nil {
		return nil, err
	}
	local, err := r.p99BesideConsumer(ctx, speed/2)
	return []row{ratioRow("Producer p99 beside that consumer at half of its speed", "ms", "at most 2", "evicted", evicted, "local", local)}, err
}

// p99BesideConsumer runs the live load for one pass of a consumer with the given MiB/s.
func (r *diskRun) p99BesideConsumer(ctx context.Context, speed float64) (float64, error) {
	consumer := r.Go("consume", "topic="+oldTopic, "compare=no", fmt.Sprintf("pace=%.0f", speed*(1<<20)))
	latencies, err := r.load.run(ctx, time.Duration(float64(r.oldMiB)/speed*float64(time.Second)))
	_, waitErr := consumer.Wait(ctx)
	if err := joined(err, waitErr); err != nil {
		return 0, err
	}
	return milliseconds(latencies[len(latencies)*99/100]), nil
}

// resumeGroup measures the time to the first record from the middle of the log. Kafka reads one
// partition after the other, so a position that tierfs cannot predict costs the latency of one GET.
func resumeGroup(ctx context.Context, r *diskRun) ([]row, error) {
	records := r.old.segmentMiB << 20 / liveRecord
	firstRecord := func(spread int) (float64, error) {
		reply, err := r.Do(ctx, "first", "topic="+oldTopic, "compare=no", fmt.Sprint("offset=", (records-spread)/2), fmt.Sprint("spread=", spread))
		return float64(reply.Int("first_us")) / 1000, joined(err, dropCaches(ctx, r.Daemon))
	}

	equal, err := firstRecord(0)
	if err != nil {
		return nil, err
	}
	different, err := firstRecord(records * 9 / 10)

	what := "First record of a group that resumes " + r.name
	floor := milliseconds(scanLatency) * float64(r.old.partitions)
	return []row{
		ratioRow(what, "ms", "", "different timestamps", different, "equal timestamps", equal),
		ratioRow(what, "ms", "", "different timestamps", different, "the latency of one GET each", floor),
	}, err
}
