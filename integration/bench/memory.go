package main

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

const (
	memoryReaders = 200
	// The backlog has more segments than uploads run at once.
	bigPartitions, bigSegments = 4, 10
	// idleTime is the time within which a daemon frees its idle buffers.
	idleTime = 95 * time.Second
)

// memoryRows measures the daemon's memory while it uploads a backlog and many readers read uncached
// remote segments, and afterwards. The store is slow, so that all requests are in flight together.
func memoryRows(ctx context.Context, b bench) (rows []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	v, cold, err := b.coldVolume("memory")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, v.unmount()) }()
	mount, settings := "layout = \"kafka\"", fmt.Sprintf("[fetch]\nmax_blocked = %d\n", 4*memoryReaders)
	if err := v.mount(ctx, b, server.at(link.Endpoint), mount, settings); err != nil {
		return nil, err
	}
	if _, err := v.d.Do(ctx, "evict", "--all", v.backingDir); err != nil {
		return nil, err
	}
	if err := v.unmount(); err != nil {
		return nil, err
	}
	storeSpeed{scanLatency, 4}.apply(link)
	for n := range bigPartitions {
		if _, err := v.fill(fmt.Sprint("big-", n), bigSegments, 1, b.scaled(piece)); err != nil {
			return nil, err
		}
	}
	if err := v.mount(ctx, b, server.at(link.Endpoint), mount, settings); err != nil {
		return nil, err
	}
	readers, err := coldReaders(memoryReaders, cold)
	if err != nil {
		return nil, err
	}
	heap, err := watchUploads(ctx, v.d, bigPartitions*bigSegments)
	peak, peakErr := memoryOf(v.d, daemon.Serves, "VmHWM")
	if err = joined(joined(err, peakErr), readers.Kill()); err != nil {
		return nil, err
	}
	if err := quiet(ctx, v.d); err != nil {
		return nil, err
	}
	select {
	case <-time.After(idleTime):
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	idle, err := memoryOf(v.d, daemon.Serves, "VmRSS")
	what := fmt.Sprintf("Daemon with a backlog of uploads and %d cold readers: ", memoryReaders)
	return []row{
		{what: what + "peak RSS", unit: "MiB", goal: "at most 1024 MiB", lefts: []float64{peak}},
		{what: what + "peak Go heap in use", unit: "MiB", lefts: []float64{heap}},
		{what: what + "RSS when idle again", unit: "MiB", lefts: []float64{idle}},
	}, err
}

// watchUploads waits for the given number of uploads, and for a minimum time. It returns the peak
// heap size in MiB.
func watchUploads(ctx context.Context, d *daemon.Daemon, uploads int) (heap float64, err error) {
	least := time.Now().Add(10 * time.Second)
	err = until(ctx, 100*time.Millisecond, func() (bool, error) {
		done, err := d.Metric(ctx, "tierfs_uploads_total", "result", "ok")
		if err != nil {
			return false, err
		}
		used, err := d.Metric(ctx, "go_memstats_heap_inuse_bytes")
		heap = max(heap, used/(1<<20))
		return int(done) >= uploads && time.Now().After(least), err
	})
	return heap, err
}

// memoryOf returns a field of a process's status in MiB, such as VmRSS (current) or VmHWM (peak).
func memoryOf(d *daemon.Daemon, role, line string) (float64, error) {
	pid, err := d.PID(role)
	if err != nil {
		return 0, err
	}
	kib, err := child.Status(pid, line)
	return float64(kib) / 1024, err
}
