package main

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/metrics/health"
)

// settings keep a little of each topic local, so that the page has data in each location.
const settings = `
[backup]
enabled = true
interval = "2 s"
[cache]
size = "256 MiB"
[retention]
default_local_retention_size = "16 MiB"
`

// rounds is the number of points in the page's charts.
const rounds = 6

// work starts the broker, and produces and consumes for some intervals of the page's charts.
func work(ctx context.Context, r *rig.Rig) error {
	topics := []struct {
		name                string
		partitions, records int // records of about 4 KiB in each round
	}{{"clickstream", 3, 14000}, {"orders", 2, 8000}, {"payments", 1, 4000}}
	if err := r.Up(ctx); err != nil {
		return err
	}
	for _, t := range topics {
		if _, err := r.Do(ctx, "create", "topic="+t.name, fmt.Sprint("partitions=", t.partitions), "payload=random", "min=2000", "max=6000"); err != nil {
			return err
		}
	}
	for round := range rounds {
		next := time.After(health.SampleInterval)
		for _, t := range topics {
			if _, err := r.Do(ctx, "produce", "topic="+t.name, fmt.Sprint("records=", t.records*(3+round%3)/4), "batch=65536"); err != nil {
				return err
			}
		}
		if err := replay(ctx, r, "payments"); err != nil {
			return err
		}
		select {
		case <-next:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// replay evicts what is due, and reads a topic from its beginning.
func replay(ctx context.Context, r *rig.Rig, topic string) error {
	if _, err := r.Daemon.Do(ctx, "evict", r.View()); err != nil {
		return err
	}
	if err := r.DropPages(); err != nil {
		return err
	}
	_, err := r.Do(ctx, "consume", "topic="+topic)
	return err
}
