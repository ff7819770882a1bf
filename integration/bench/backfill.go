package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/kafka"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	backfillRate      = 16        // MiB/s that are fetched
	backfillRecords   = 192 << 10 // of 1 KiB; reading them outlasts the concurrent measurement
	hotRecords        = 96 << 10  // more than a segment
	concurrentPace    = 2_000     // records/s
	concurrentRecords = 8_000
	concurrentWarmup  = 2_000 // of those
	hotSegmentName    = "local-hot-0/00000000000000000000.log"
)

// backfillRun is a broker with one consumer that reads evicted topics at the fetch.bandwidth limit,
// while other clients use local data.
type backfillRun struct {
	r      *rig.Rig
	reads  []hotReads
	topics int // topics produced to during the backfill
}

// backfillRows compares the p99 latency of hot reads and of fixed-rate produce requests with and
// without a backfill.
func backfillRows(ctx context.Context, b bench) (rows []row, err error) {
	server, slow, stop, err := b.behindProxy(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	slow.Latency(scanLatency)
	settings := fmt.Sprintf("%s[fetch]\nbandwidth = \"%d MiB/s\"\n", localTopics, backfillRate)
	r, err := brokerRig(ctx, b.install, filepath.Join(b.root, "backfill"), b.binary, server.at(slow.Endpoint), "", settings)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, r.Close()) }()
	if err := produced(ctx, r, "local-hot", hotRecords); err != nil {
		return nil, err
	}
	for i := range b.rounds + 1 {
		if err := produced(ctx, r, fmt.Sprint("cold-", i), backfillRecords); err != nil {
			return nil, err
		}
	}
	if err := evict(ctx, r, "cold-*"); err != nil {
		return nil, err
	}
	if err := joined(r.DropPages(), slow.Set(ctx, proxy.Slow)); err != nil {
		return nil, err
	}
	hot := filepath.Join(r.View(), hotSegmentName)
	run := &backfillRun{r: r, reads: []hotReads{
		{path: hot, size: 4 << 10, count: 10_000}, {path: hot, size: 4 << 10, count: 100_000, warm: true},
	}}
	return run.rows(ctx, b.rounds)
}

// rows has both kinds of rounds alternate.
func (f *backfillRun) rows(ctx context.Context, rounds int) ([]row, error) {
	left := fmt.Sprintf("beside a backfill of %d MiB/s", backfillRate)
	var rows []row
	for _, what := range []string{
		"p99 of hot random reads, 4 KiB, not in the page cache", "p99 of hot random reads, 4 KiB, in the page cache",
		fmt.Sprintf("p99 of a Kafka producer at %d records/s", concurrentPace),
	} {
		rows = append(rows, row{what: what, unit: "µs", goal: "at most 1.3 (aim 1.1)", left: left, right: "alone"})
	}
	rows[len(f.reads)].goal = "at most 2" // the producer shares the broker's threads with the backfill
	round := -1
	err := alternate(rounds, func(counted bool) error {
		round++
		p99s, err := f.duringBackfill(ctx, fmt.Sprint("cold-", round))
		for i, v := range p99s {
			if counted {
				rows[i].lefts = append(rows[i].lefts, v)
			}
		}
		return err
	}, func(counted bool) error {
		p99s, err := f.measure(ctx)
		for i, v := range p99s {
			if counted {
				rows[i].rights = append(rows[i].rights, v)
			}
		}
		return err
	})
	return rows, err
}

// duringBackfill measures while a topic is being read, starting after the initial burst and finishing
// before the topic's end.
func (f *backfillRun) duringBackfill(ctx context.Context, topic string) (p99s []float64, err error) {
	fetched := func() (float64, error) { return f.r.Daemon.Metric(ctx, "tierfs_fetched_bytes_total") }
	before, err := fetched()
	if err != nil {
		return nil, err
	}
	backfill := f.r.Go("consume", "topic="+topic, "compare=no")
	err = until(ctx, 100*time.Millisecond, func() (bool, error) {
		now, err := fetched()
		return now-before >= 2*backfillRate<<20 || backfill.Ended(), err
	})
	if err == nil {
		p99s, err = f.measure(ctx)
	}
	if err == nil && backfill.Ended() {
		err = errors.New("the backfill ended before what was measured beside it")
	}
	_, waitErr := backfill.Wait(ctx)
	return p99s, joined(err, waitErr)
}

// measure performs hot reads and then produces. It returns the p99 latency of each, in
// microseconds.
func (f *backfillRun) measure(ctx context.Context) (p99s []float64, err error) {
	for _, h := range f.reads {
		p99, err := h.run(ctx)
		if err != nil {
			return nil, err
		}
		p99s = append(p99s, p99)
	}
	f.topics++
	p99, err := paced99(ctx, f.r, fmt.Sprint("local-paced-", f.topics))
	return append(p99s, p99), err
}

// paced99 has the client produce to a topic of its own at a fixed rate. The client measures in
// microseconds, which Kafka's own tool does not.
func paced99(ctx context.Context, r *rig.Rig, topic string) (float64, error) {
	if _, err := r.Do(ctx, "create", "topic="+topic, "min=1024", "max=1024"); err != nil {
		return 0, err
	}
	reply, err := r.Do(ctx, "produce", "topic="+topic, fmt.Sprint("records=", concurrentRecords), fmt.Sprint("rate=", concurrentPace), fmt.Sprint("warmup=", concurrentWarmup))
	if err != nil {
		return 0, err
	}
	return float64(reply.Int("p99_us")), keptPace(reply)
}

// keptPace fails if the client fell behind its rate, because the latencies would then measure its
// own queue. The duration includes the last acknowledgement, so a short run never quite reaches the
// rate.
func keptPace(reply kafka.Reply) error {
	if rate := float64(concurrentRecords) / reply.Duration("ms").Seconds(); reply.Int("acked") != concurrentRecords || rate < 0.8*concurrentPace {
		return fmt.Errorf("%.0f records/s instead of %d: %v", rate, concurrentPace, reply)
	}
	return nil
}
