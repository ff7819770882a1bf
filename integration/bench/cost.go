package main

import (
	"context"
	"path/filepath"

	"github.com/tierfs/tierfs/integration/internal/daemon"
)

// costMiB is the amount appended in each round of a CPU time measurement.
const costMiB = 1024

// appendCostRows measures the daemon's CPU time for appends.
func appendCostRows(ctx context.Context, b bench) (_ []row, err error) {
	root := filepath.Join(b.root, "append-cost")
	d, err := b.appendMount(ctx, root, writeback)
	if d != nil {
		defer func() { err = joined(err, d.Close()) }()
	}
	if err != nil {
		return nil, err
	}
	appends := appendTarget{dir: filepath.Join(d.Mountpoint(), "append-0"), disk: root}.appends("256k", b.scaled(costMiB), "--end_fsync=1")
	return b.costRows(ctx, d, "appended", "at most 550 ms", func() error {
		_, err := appends.run(ctx)
		return err
	})
}

// costRows measures a daemon's CPU time for work, which must transfer costMiB and remove its files
// afterwards.
func (b bench) costRows(ctx context.Context, d *daemon.Daemon, what, goal string, work func() error) ([]row, error) {
	what = "daemon's CPU time per GiB " + what
	values, err := measure(ctx, b.rounds, what, []side{{run: func(ctx context.Context) (float64, error) {
		before, err := d.Metric(ctx, "process_cpu_seconds_total")
		if err = joined(err, work()); err != nil {
			return 0, err
		}
		after, err := d.Metric(ctx, "process_cpu_seconds_total")
		return (after - before) * 1000 * 1024 / float64(b.scaled(costMiB)), err
	}}})
	if err != nil {
		return nil, err
	}
	return []row{{what: what, unit: "ms", goal: goal, lefts: values[0]}}, nil
}
