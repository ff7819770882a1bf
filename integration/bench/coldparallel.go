package main

import (
	"context"
	"fmt"
	"time"
)

// coldParallelRows measures cold readers of stores that are fast only in parallel.
func coldParallelRows(ctx context.Context, b bench) ([]row, error) {
	const readers, rawWorkers = 8, 32
	one, err := b.withColdSegments(ctx, "one-reader", coldData{kafkaLayout, 1, b.scaled(scanPieces)}, func(c *coldRun) ([]row, error) {
		rclone := c.peerSide(c.rclone(rcloneScanFlags), readPattern{}.run)
		return c.compareAt(ctx, storeSpeed{60 * time.Millisecond, 30}, "1 cold reader", "1.3", rclone)
	})
	if err != nil {
		return nil, err
	}
	many, err := b.withColdSegments(ctx, "many-readers", coldData{kafkaLayout, readers, scanPieces / readers}, func(c *coldRun) ([]row, error) {
		raw := rawGETs(c.raw, c.objects, rawWorkers)
		speed := storeSpeed{100 * time.Millisecond, 10}
		return c.compareAt(ctx, speed, fmt.Sprint(readers, " cold readers"), "0.85", raw)
	})
	return append(one, many...), err
}

// compareAt compares one reader for each segment with a baseline.
func (c *coldRun) compareAt(ctx context.Context, speed storeSpeed, readers, goal string, baseline side) ([]row, error) {
	speed.apply(c.link)
	mount := c.side("tierfs", readPattern{}.run)
	mount.goal = goal
	return compareFirst(ctx, c.b.rounds, fmt.Sprintf("fio, %s, %v", readers, speed), "MiB/s", mount, baseline)
}
