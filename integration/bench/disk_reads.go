package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	// limitedMiB is both the size of a segment and the memory limit of the daemon that uploads it.
	limitedMiB = 1024
	// replicatedMiB is produced to a topic with three replicas.
	replicatedMiB = 256

	readsUnit = "bytes per byte"
)

// diskReadsRows measures what the daemons read from their disks for segments that were written through
// their mounts. Each side runs once, because the bytes hardly depend on the machine's speed.
func diskReadsRows(ctx context.Context, b bench) ([]row, error) {
	released, err := b.ofLastRelease(ctx)
	if err != nil {
		return nil, err
	}

	rows, err := replicaReadRows(ctx, b, released)
	if err != nil {
		return nil, err
	}
	limited, err := limitedReadRows(ctx, b, released)
	return append(rows, limited...), err
}

func readsRow(what, goal string, now, released float64) row {
	return row{
		what: fmt.Sprintf("%s (target: at most %s)", what, goal), unit: readsUnit,
		left: "tierfs", lefts: []float64{now}, right: lastRelease, rights: []float64{released},
	}
}

func replicaReadRows(ctx context.Context, b, released bench) ([]row, error) {
	now, err := b.replicaReads(ctx)
	if err != nil {
		return nil, err
	}
	before, err := released.replicaReads(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", lastRelease, err)
	}

	mean := func(reads []float64) float64 { return (reads[0] + reads[1] + reads[2]) / 3 }
	return []row{
		readsRow("Disk reads of three replicas, until their segments are evicted", "0.36", mean(now), mean(before)),
		readsRow("Disk reads of a replica that adopts the objects", "0.02", max(now[1], now[2]), max(before[1], before[2])),
	}, nil
}

// replicaReads returns what each of three brokers' daemons reads per byte that it evicts. The first
// one uploads all segments, while the others are paused.
func (b bench) replicaReads(ctx context.Context) (reads []float64, err error) {
	server, err := b.s3Server(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, server.Stop(), os.RemoveAll(server.Dir)) }()

	root := filepath.Join(b.root, "replicas")
	c, err := rig.NewCluster(3, rig.Options{
		Install: b.install, Root: root, Binary: b.binary, Store: server.at(server.Endpoint), Mount: writebackSetting,
		Broker: map[string]string{"broker.session.timeout.ms": "30000"},
	})
	if err != nil {
		return nil, err
	}
	defer func() { // a clean shutdown would only take time
		err = errors.Join(err, c.Each(func(r *rig.Rig) error { return r.Broker.Kill() }), c.Close(), os.RemoveAll(root))
	}()

	if err := c.Up(ctx); err != nil {
		return nil, err
	}
	for _, r := range c.Nodes[1:] {
		if _, err := r.Daemon.Do(ctx, "pause", r.View()); err != nil {
			return nil, err
		}
	}
	if err := b.produceReplicated(ctx, c); err != nil {
		return nil, err
	}

	for i, r := range c.Nodes {
		perByte, err := readsUntilEvicted(ctx, r, i > 0)
		if err != nil {
			return nil, fmt.Errorf("broker %d: %w", i+1, err)
		}
		reads = append(reads, perByte)
	}
	return reads, nil
}

func (b bench) produceReplicated(ctx context.Context, c *rig.Cluster) error {
	const record, partitions, segmentsEach = 16 << 10, 3, 3
	total := b.scaled(replicatedMiB) << 20
	first := c.Nodes[0]
	_, err := first.Do(ctx, "create", "topic=main", fmt.Sprint("partitions=", partitions), "replication=3",
		fmt.Sprint("min=", record), fmt.Sprint("max=", record), "config.min.insync.replicas=3",
		fmt.Sprint("config.segment.bytes=", total/partitions/segmentsEach))
	if err != nil {
		return err
	}

	reply, err := first.Do(ctx, "produce", "topic=main", fmt.Sprint("records=", total/record), "batch=262144")
	if err == nil && reply.Int("failed") != 0 {
		return fmt.Errorf("the producer has failed: %v", reply)
	}
	return err
}

// readsUntilEvicted evicts a broker's sealed segments, and returns what its daemon has read since it
// began, per byte of them.
func readsUntilEvicted(ctx context.Context, r *rig.Rig, adopts bool) (float64, error) {
	if err := r.Checkpointed(ctx); err != nil {
		return 0, err
	}
	if adopts {
		if _, err := r.Daemon.Do(ctx, "resume", r.View()); err != nil {
			return 0, err
		}
	}
	if _, err := r.Daemon.Do(ctx, "evict", "--all", r.View()); err != nil {
		return 0, err
	}

	status, statusErr := r.Daemon.Status(ctx)
	uploaded, metricErr := r.Daemon.Metric(ctx, "tierfs_upload_bytes_total")
	pid, pidErr := r.Daemon.PID(daemon.Serves)
	if err := errors.Join(statusErr, metricErr, pidErr); err != nil {
		return 0, err
	}
	evicted := status.Bytes["remote"]
	if evicted == 0 || adopts != (uploaded == 0) {
		return 0, fmt.Errorf("it has evicted %d bytes and uploaded %.0f, which would mislabel the measurement", evicted, uploaded)
	}

	used, err := usageOf(pid)
	return float64(used.diskReads) / float64(evicted), err
}

func limitedReadRows(ctx context.Context, b, released bench) (rows []row, err error) {
	run, err := b.newUploadRun("limited", b.scaled(limitedMiB)/4, jsonBatches(4<<20, jsonBatchSize, nil))
	if err != nil {
		return nil, err
	}

	for _, c := range []struct {
		encoding
		goal string
	}{{plainEncoding, "1.05"}, {compressedEncoding, "1.05"}, {encryptedEncoding, "2.05"}} {
		now, err := run.limitedReads(ctx, b.binary, c.encoding)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.name, err)
		}
		before, err := run.limitedReads(ctx, released.binary, c.encoding)
		if err != nil {
			return nil, fmt.Errorf("%s, %s: %w", lastRelease, c.name, err)
		}
		rows = append(rows, readsRow("Disk reads of an upload whose segment is as large as the memory limit, "+c.name, c.goal, now, before))
	}
	return rows, nil
}

// limitedReads returns what a daemon under a memory limit reads per byte, while the segment is written
// and uploaded.
func (r uploadRun) limitedReads(ctx context.Context, binary string, e encoding) (float64, error) {
	r.binary = binary
	var used usage
	err := r.underLimit(r.scaled(limitedMiB)<<20, func(limited *uploadRun) (err error) {
		used, err = limited.upload(ctx, e)
		return err
	})
	return float64(used.diskReads) / (1 << 30) / r.gib, err
}
