package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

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
	root := filepath.Join(b.root, "backfill")
	r, err := brokerRig(ctx, b.install, root, b.binary, server.at(slow.Endpoint), "", settings)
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

// rows alternates between rounds with and without a backfill.
func (f *backfillRun) rows(ctx context.Context, rounds int) ([]row, error) {
	during := fmt.Sprintf("during a backfill of %d MiB/s", backfillRate)
	var rows []row
	for _, figure := range []struct{ what, goal string }{
		{"p99 of local random reads of 4 KiB from the disk", "at most 1.3"},
		{"p99 of local random reads of 4 KiB from the page cache", "at most 1.3"},
		{fmt.Sprintf("Producer p99 at %d records/s", concurrentPace), "at most 2"}, // it shares the broker's threads with the backfill
	} {
		rows = append(rows, row{what: figure.what, unit: "µs", goal: figure.goal, left: during, right: "no backfill"})
	}
	round := -1
	return compareFigures(ctx, rounds, rows, func(ctx context.Context) ([]float64, error) {
		round++
		return f.duringBackfill(ctx, fmt.Sprint("cold-", round))
	}, f.measure)
}

// duringBackfill measures while a topic is being read, starting after the initial burst and
// finishing before the topic's end.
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
	topic := fmt.Sprint("local-paced-", f.topics)
	if _, err := f.r.Do(ctx, "create", "topic="+topic, "min=1024", "max=1024"); err != nil {
		return nil, err
	}
	p99, err := pacedP99(ctx, f.r, topic, concurrentPace, concurrentWarmup, concurrentRecords-concurrentWarmup)
	return append(p99s, p99), err
}
