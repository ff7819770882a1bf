package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	requestsPartitions = 1000
	requestsRate       = 20 << 20 // bytes per second
	// requestsTime spans about three rounds of write-back under the highest limit on dirty pages.
	requestsTime = 80 * time.Second
)

// writeCost is what the broker's writes cost the daemon.
type writeCost struct{ cpuSeconds, writes, setAttrs float64 }

// diskRequestsRows measures the cost of a GiB that is spread over many partitions. No segment rolls,
// so nothing is uploaded. Each side runs once.
func diskRequestsRows(ctx context.Context, b bench) ([]row, error) {
	released, err := b.ofLastRelease(ctx)
	if err != nil {
		return nil, err
	}
	got, err := b.costPerGiB(ctx)
	if err != nil {
		return nil, err
	}
	old, err := released.costPerGiB(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", lastRelease, err)
	}

	return []row{
		ratioRow("The daemon's CPU time, 1,000 partitions at 20 MiB/s", "s per GiB", "at most 0.55", "tierfs", got.cpuSeconds, lastRelease, old.cpuSeconds),
		ratioRow("The same, WRITE requests", "per GiB", "", "tierfs", got.writes, lastRelease, old.writes),
		ratioRow("The same, SETATTR requests", "per GiB", "", "tierfs", got.setAttrs, lastRelease, old.setAttrs),
	}, nil
}

// costPerGiB runs the live load on a new broker.
func (b bench) costPerGiB(ctx context.Context) (_ writeCost, err error) {
	bucket, err := b.bucket()
	if err != nil {
		return writeCost{}, err
	}
	r, err := rig.New(rig.Options{
		Install: b.install, Root: filepath.Join(b.root, "broker"), Binary: b.binary, Measured: true, Heap: "1g",
		Store: rig.FS(bucket), Mount: writesSetting(writeback),
		Broker: map[string]string{ // Kafka's defaults instead of the tests' frequent checkpoints
			"log.flush.offset.checkpoint.interval.ms":       "60000",
			"log.flush.start.offset.checkpoint.interval.ms": "60000",
			"replica.high.watermark.checkpoint.interval.ms": "5000",
			"log.retention.check.interval.ms":               "300000",
		},
	})
	if err != nil {
		return writeCost{}, err
	}
	defer func() { err = joined(err, joined(joined(r.Broker.Kill(), r.Close()), b.removeData())) }()
	r.Broker.AddJVMFlags(quickJIT)
	if err := r.Up(ctx); err != nil {
		return writeCost{}, err
	}

	_, err = r.Do(ctx, "create", "topic="+liveTopic, fmt.Sprint("partitions=", requestsPartitions), fmt.Sprint("config.segment.bytes=", 1<<30))
	if err != nil {
		return writeCost{}, err
	}
	load, err := startLiveLoad(ctx, r.Bootstrap(), requestsPartitions, liveRecord)
	if err != nil {
		return writeCost{}, err
	}
	defer load.close()
	load.rate.Store(requestsRate)
	return b.measureCost(ctx, r, load)
}

func (b bench) measureCost(ctx context.Context, r *rig.Rig, load *liveLoad) (writeCost, error) {
	for range 2 { // the broker is still creating the partitions
		if _, err := load.run(ctx, diskLeadIn); err != nil {
			return writeCost{}, err
		}
	}

	before, err := costSoFar(ctx, r)
	if err != nil {
		return writeCost{}, err
	}
	latencies, err := load.run(ctx, time.Duration(b.scaled(int(requestsTime))))
	if err != nil {
		return writeCost{}, err
	}
	after, err := costSoFar(ctx, r)
	if err != nil {
		return writeCost{}, err
	}

	gib := float64(len(latencies)) * liveRecord / (1 << 30)
	fmt.Fprintf(os.Stderr, "produced %.2f GiB with a p99 of %.0f ms\n", gib, milliseconds(latencies[len(latencies)*99/100]))
	return writeCost{
		cpuSeconds: (after.cpuSeconds - before.cpuSeconds) / gib,
		writes:     (after.writes - before.writes) / gib,
		setAttrs:   (after.setAttrs - before.setAttrs) / gib,
	}, nil
}

// costSoFar first writes the mount's dirty pages back, so that a higher limit cannot defer any work
// beyond the measurement.
func costSoFar(ctx context.Context, r *rig.Rig) (cost writeCost, _ error) {
	mount, err := os.Open(r.View())
	if err != nil {
		return cost, err
	}
	if err := joined(unix.Syncfs(int(mount.Fd())), mount.Close()); err != nil {
		return cost, err
	}

	const requests = "tierfs_fuse_requests_total"
	cost.writes, err = r.Daemon.Metric(ctx, requests, "op", "write")
	if err != nil {
		return cost, err
	}
	cost.setAttrs, err = r.Daemon.Metric(ctx, requests, "op", "setattr")
	if err != nil {
		return cost, err
	}
	cost.cpuSeconds, err = r.Daemon.Metric(ctx, "process_cpu_seconds_total")
	return cost, err
}
