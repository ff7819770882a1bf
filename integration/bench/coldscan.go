package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/daemon"
)

// scanMiB is the amount that the groups of this file read in each round. A single reader has it in one
// segment, which is Kafka's default size.
const (
	scanMiB    = 1024
	scanPieces = scanMiB << 20 / segmentBytes
)

// coldScanRows compares one cold reader with other programs that mount the store, with raw GETs and with
// the last release.
func coldScanRows(ctx context.Context, b bench) ([]row, error) {
	return b.withColdPair(ctx, 1, b.scaled(scanPieces), func(c, released *coldRun) ([]row, error) {
		rows, err := compareFirst(ctx, b.rounds, fmt.Sprint("fio, 1 cold reader, ", usualSpeed()), "MiB/s",
			c.side("tierfs", scanJob), c.peer("rclone", c.rclone(rcloneScanFlags), scanJob),
			c.peer("s3fs", c.s3fs, scanJob),
			rawGETs(c.raw, c.objects, scanWorkers), released.side(lastRelease, scanJob))
		if err != nil {
			return nil, err
		}
		rows[0].goal, rows[1].goal = "2.3", "1.2"
		return rows, nil
	})
}

// coldFloorRows compares one cold reader and its floor with rclone.
func coldFloorRows(ctx context.Context, b bench) ([]row, error) {
	return b.withColdSegments(ctx, "cold-floor", 1, b.scaled(scanPieces), func(c *coldRun) ([]row, error) {
		usualSpeed().apply(c.link)
		rclone := c.peer("rclone", c.rclone(rcloneScanFlags), scanJob)
		sides := []side{c.side("tierfs", scanJob), {name: "floor", run: c.scanFloor}, rclone}
		what := fmt.Sprint("1 cold reader, ", usualSpeed())
		results, err := measureWithControl(ctx, b.rounds, what, "MiB/s", 0, sides)
		if err != nil {
			return nil, err
		}
		return append(results.againstLast(), results.row(0, 1)), nil
	})
}

// scanFloor does only the work that a cold scan cannot avoid, and returns MiB/s. It downloads the
// segment and computes its checksums, and meanwhile reads a sparse file of that size through the mount.
// Neither waits for the other, and nothing is cached.
func (c *coldRun) scanFloor(ctx context.Context) (_ float64, err error) {
	sparse := filepath.Join(c.v.backingDir, "sparse")
	if err := joined(os.WriteFile(sparse, nil, 0o644), os.Truncate(sparse, c.objects[c.keys[0]])); err != nil {
		return 0, err
	}
	defer func() { err = joined(err, os.Remove(sparse)) }()
	began := time.Now()
	var both errgroup.Group
	both.Go(func() error {
		_, err := readAll([]string{sparse})
		return err
	})
	both.Go(func() error {
		return getAll(ctx, c.raw, c.objects, scanWorkers, coldChunk, func(r io.Reader, size int64, buffer []byte) error {
			_, err := io.ReadFull(io.TeeReader(r, crc32.New(crc32.MakeTable(crc32.Castagnoli))), buffer[:size])
			return err
		})
	})
	err = both.Wait()
	return readRate(c.objects, began), err
}

// coldParallelRows measures cold readers of stores that are fast only in parallel.
func coldParallelRows(ctx context.Context, b bench) ([]row, error) {
	const readers, rawWorkers = 8, 32
	one, err := b.withColdSegments(ctx, "one-reader", 1, b.scaled(scanPieces), func(c *coldRun) ([]row, error) {
		rclone := c.peer("rclone", c.rclone(rcloneScanFlags), scanEach)
		return c.compareAt(ctx, storeSpeed{60 * time.Millisecond, 30}, "1 cold reader", "1.3", rclone)
	})
	if err != nil {
		return nil, err
	}
	many, err := b.withColdSegments(ctx, "many-readers", readers, scanPieces/readers, func(c *coldRun) ([]row, error) {
		raw := rawGETs(c.raw, c.objects, rawWorkers)
		speed := storeSpeed{100 * time.Millisecond, 10}
		return c.compareAt(ctx, speed, fmt.Sprint(readers, " cold readers"), "0.85", raw)
	})
	return append(one, many...), err
}

// compareAt compares one reader for each segment with a baseline.
func (c *coldRun) compareAt(ctx context.Context, speed storeSpeed, readers, goal string, baseline side) ([]row, error) {
	speed.apply(c.link)
	mount := c.side("tierfs", scanEach)
	mount.goal = goal
	return compareFirst(ctx, c.b.rounds, fmt.Sprintf("fio, %s, %v", readers, speed), "MiB/s", mount, baseline)
}

// scanEach scans files of equal size at the same time. It returns their total size per time of the slowest
// reader, in MiB/s.
func scanEach(ctx context.Context, paths []string) (float64, error) {
	rates := make([]float64, len(paths))
	var readers errgroup.Group
	for i := range paths {
		readers.Go(func() (err error) {
			rates[i], err = scanJob(ctx, paths[i:i+1])
			return err
		})
	}
	err := readers.Wait()
	return slices.Min(rates) * float64(len(paths)), err
}

// coldCostRows compares the daemon's CPU time and disk writes with those of the last release, for a scan
// that fits into the cache and for one that does not.
func coldCostRows(ctx context.Context, b bench) ([]row, error) {
	return b.withColdPair(ctx, 1, b.scaled(scanPieces), func(c, released *coldRun) ([]row, error) {
		compareCosts := func(scan, writeGoal string) ([]row, error) {
			return compareFigures(ctx, b.rounds, []row{
				{what: "Daemon's CPU time per GiB of a scan " + scan, unit: "ms", goal: "at most 0.75", left: "tierfs", right: lastRelease},
				{what: "Disk writes per GiB of a scan " + scan, unit: "MiB", goal: writeGoal, left: "tierfs", right: lastRelease},
			}, c.scanCosts, released.scanCosts)
		}
		rows, err := compareCosts("that fits into the cache", "")
		if err != nil {
			return nil, err
		}
		smallCache := fmt.Sprintf("[cache]\nsize = \"%d MiB\"\n", b.scaled(scanMiB)/4)
		if err := joined(c.remount(ctx, smallCache), released.remount(ctx, smallCache)); err != nil {
			return nil, err
		}
		more, err := compareCosts("of four times the cache", "at most 0.1")
		return append(rows, more...), err
	})
}

// remount mounts the volume again with other settings.
func (c *coldRun) remount(ctx context.Context, settings string) error {
	if err := c.v.unmount(); err != nil {
		return err
	}
	return c.v.mount(ctx, c.b, c.store, "layout = \"kafka\"", settings)
}

// scanCosts returns the daemon's CPU time in milliseconds and its disk writes in MiB, per GiB of a scan.
func (c *coldRun) scanCosts(ctx context.Context) ([]float64, error) {
	pid, err := c.v.d.PID(daemon.Serves)
	if err != nil {
		return nil, err
	}
	used, err := usageDuring(pid, func() error {
		_, err := scanJob(ctx, c.paths)
		return joined(err, quiet(ctx, c.v.d))
	})
	gib := float64(c.b.scaled(scanMiB)) / 1024
	costs := []float64{float64(used.cpu.Milliseconds()) / gib, float64(used.diskWrites) / (1 << 20) / gib}
	return costs, joined(err, dropCaches(ctx, c.v.d))
}
