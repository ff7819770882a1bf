package main

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
)

// coldReleaseRows compares the speed and the GETs of fio's cold reads with the last release.
func coldReleaseRows(ctx context.Context, b bench) ([]row, error) {
	old, err := b.ofLastRelease(ctx)
	if err != nil {
		return nil, err
	}

	data := coldData{kafkaLayout, scanned, fioPieces}
	return b.withColdSegments(ctx, "cold", data, func(current *coldRun) ([]row, error) {
		return old.withColdSegments(ctx, "cold-released", data, func(released *coldRun) ([]row, error) {
			usualSpeed().apply(current.link, released.link)
			of := func(what, unit string, job readJob) releaseCase {
				return releaseCase{what, unit, "0.95", current.side("", job), released.side("", job)}
			}
			return b.againstRelease(ctx, current.v.d, released.v.d,
				of("fio, 1 cold reader", "MiB/s", readPattern{single: true}.run),
				of("fio, 16 cold random readers of 1 MiB", "MiB/s", readPattern{direct: true, random: true}.run),
				of("fio, cold random 4 KiB, depth 16", "reads/s", randomJob{size: 4 << 10, depth: 16}.run))
		})
	})
}

// releaseCase is one measurement on this version and on the last release.
type releaseCase struct {
	what, unit, goal  string
	current, released side
}

// againstRelease returns two rows for each case: its result, and its GETs.
func (b bench) againstRelease(ctx context.Context, current, released *daemon.Daemon, cases ...releaseCase) (rows []row, _ error) {
	if err := joined(dropCaches(ctx, current), dropCaches(ctx, released)); err != nil {
		return nil, err
	}
	unix.Sync()

	for _, c := range cases {
		more, err := compareFigures(ctx, b.rounds, []row{
			{what: c.what, unit: c.unit, goal: c.goal, left: "tierfs", right: lastRelease},
			{what: c.what + ", requests of a round", unit: "GETs", goal: "equal", left: "tierfs", right: lastRelease},
		}, withGETs(current, c.current), withGETs(released, c.released))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.what, err)
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

// withGETs adds the number of a daemon's GETs, including hedged ones, to the result of a side.
func withGETs(d *daemon.Daemon, s side) func(context.Context) ([]float64, error) {
	return func(ctx context.Context) ([]float64, error) {
		gets := func() (float64, error) { return d.Metric(ctx, "tierfs_store_requests_total", "op", "get") }
		before, err := gets()
		if err != nil {
			return nil, err
		}
		result, err := s.run(ctx)
		if err != nil {
			return nil, err
		}
		after, err := gets()
		return []float64{result, after - before}, err
	}
}
