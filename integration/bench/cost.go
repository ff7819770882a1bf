package main

import (
	"context"
	"path/filepath"

	"github.com/tierfs/tierfs/integration/daemon"
)

// costMiB is how much is appended or read in a round of which the processor time is measured.
const costMiB = 1024

// appendCostRows is the processor time that the daemon takes for appends.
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

// coldCostRows is the processor time that the daemon takes for a scan of evicted segments.
func coldCostRows(ctx context.Context, b bench) ([]row, error) {
	return b.withColdRun(ctx, "cold-cost", b.scaled(costMiB<<20/segmentBytes), func(c *coldRun) ([]row, error) {
		c.link.Latency(scanLatency)
		return b.costRows(ctx, c.v.d, "read cold", "at most 900 ms", func() error {
			if _, err := readAll(c.paths); err != nil {
				return err
			}
			return dropCaches(ctx, c.v.d)
		})
	})
}

// costRows measures a daemon's processor time for work, which moves costMiB and removes what it has
// left on the disk.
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
