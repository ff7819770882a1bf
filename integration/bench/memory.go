package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

const (
	bigPieces = 16 // of a segment that is uploaded: 1 GiB
	bigs      = 4  // partitions with one each, as many as uploads run at once

	// memorySettleTime is the pause between freeing memory and measuring the CPU time of an uncached
	// read. A virtual machine may return free memory to its host, and reading into such memory can
	// cost several times as much. The daemon and its floor must both start in that state.
	memorySettleTime = 20 * time.Second
)

// memoryRows measures the daemon's peak memory while it uploads 1 GiB segments at full concurrency
// and 64 readers read uncached remote segments.
func memoryRows(ctx context.Context, b bench) (rows []row, err error) {
	server, err := b.s3Server(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, server.Stop()) }()
	v, cold, err := b.coldVolume("memory")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, v.unmount()) }()
	mount, settings := "layout = \"kafka\"", b.coldCache()
	if err := v.mount(ctx, b, server.at(server.Endpoint), mount, settings); err != nil {
		return nil, err
	}
	if _, err := v.d.Do(ctx, "evict", "--all", v.backingDir); err != nil {
		return nil, err
	}
	if err := v.unmount(); err != nil {
		return nil, err
	}
	for n := range bigs {
		if _, err := v.fill(fmt.Sprint("big-", n), 1, b.scaled(bigPieces), piece); err != nil {
			return nil, err
		}
	}
	if err := v.mount(ctx, b, server.at(server.Endpoint), mount, settings); err != nil {
		return nil, err
	}
	readers, err := coldReaders(hanging, true, cold)
	if err != nil {
		return nil, err
	}
	heap, err := watchUploads(ctx, v.d, bigs)
	peak, peakErr := memoryOf(v.d, daemon.Serves, "VmHWM")
	if err = joined(joined(err, peakErr), readers.Kill()); err != nil {
		return nil, err
	}
	what := "Daemon during uploads of 1 GiB segments and cold scans by 64 readers: "
	return []row{
		{what: what + "peak RSS", unit: "MiB", goal: "at most 200 MiB", lefts: []float64{peak}},
		{what: what + "peak Go heap in use", unit: "MiB", lefts: []float64{heap}},
	}, nil
}

// uploadCostRows measures the daemon's memory and CPU time above idle while it uploads 1 GiB
// segments at full concurrency.
func uploadCostRows(ctx context.Context, b bench) (rows []row, err error) {
	server, err := b.s3Server(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, server.Stop()) }()
	v, err := newVolume(filepath.Join(b.root, "uploads"))
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, v.unmount()) }()
	mount := func() error { return v.mount(ctx, b, server.at(server.Endpoint), "layout = \"kafka\"", "") }
	if err := mount(); err != nil {
		return nil, err
	}
	if err := pause(ctx, restQuiet); err != nil {
		return nil, err
	}
	idle, err := memoryOf(v.d, daemon.Serves, "VmRSS")
	if err = joined(err, v.unmount()); err != nil {
		return nil, err
	}
	verify, send, err := b.fillUncached(ctx, v, server)
	if err != nil {
		return nil, err
	}
	if err := mount(); err != nil {
		return nil, err
	}
	// Poll rarely, because a scrape also costs the daemon CPU time.
	err = until(ctx, time.Second, func() (bool, error) {
		done, err := v.d.Metric(ctx, "tierfs_uploads_total", "result", "ok")
		return int(done) >= bigs, err
	})
	if err != nil {
		return nil, err
	}
	peak, err := memoryOf(v.d, daemon.Serves, "VmHWM")
	cpu, cpuErr := v.d.Metric(ctx, "process_cpu_seconds_total")
	what := fmt.Sprintf("daemon while %d segments of 1 GiB upload, S3 (versitygw): ", bigs)
	gib := float64(bigs*b.scaled(bigPieces)) / bigPieces
	return []row{
		{what: what + "peak RSS above idle", unit: "MiB", goal: "at most 64 MiB (aim 16)", lefts: []float64{peak - idle}},
		{what: what + "CPU time per GiB", unit: "ms", goal: "at most 700 ms (aim 500)", lefts: []float64{cpu * 1000 / gib}},
		{what: "floor: CPU time per GiB to read a segment from the disk and compute the required checksums", unit: "ms", lefts: []float64{verify}},
		{what: "floor: CPU time per GiB of a raw PUT from the page cache", unit: "ms", lefts: []float64{send}},
	}, joined(err, cpuErr)
}

// fillUncached gives a volume its large segments, and drops them from the page cache as a mount
// does. It returns the [minUploadCPU] of the last segment.
func (b bench) fillUncached(ctx context.Context, v *volume, server *s3Server) (verify, send float64, err error) {
	var path string
	for n := range bigs {
		names, err := v.fill(fmt.Sprint("big-", n), 1, b.scaled(bigPieces), piece)
		if err != nil {
			return 0, 0, err
		}
		path = filepath.Join(v.backingDir, names[0])
		if err := rig.DropFile(path); err != nil {
			return 0, 0, err
		}
	}
	if err := pause(ctx, memorySettleTime); err != nil {
		return 0, 0, err
	}
	verify, send, err = minUploadCPU(ctx, server, path)
	if err = joined(err, rig.DropFile(path)); err != nil {
		return 0, 0, err
	}
	return verify, send, pause(ctx, memorySettleTime)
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
