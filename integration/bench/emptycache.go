package main

import (
	"context"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// makeCold removes a broker's segments from the page cache and from the chunk cache.
func makeCold(ctx context.Context, r *rig.Rig) error {
	if err := r.DropPages(); err != nil { // `cache drop` skips segments that are not uploaded yet
		return err
	}
	return dropCaches(ctx, r.Daemon)
}

// dropCaches runs `tierfs cache drop` on a daemon's mount, after its read-ahead has finished.
func dropCaches(ctx context.Context, d *daemon.Daemon) error {
	if err := quiet(ctx, d); err != nil {
		return err
	}
	// The socket of a consumer that has just left pins pages until the broker closes it.
	deadline := time.Now().Add(10 * time.Second)
	return until(ctx, 100*time.Millisecond, func() (bool, error) {
		_, err := d.Do(ctx, "cache", "drop", d.Mountpoint())
		if err != nil && strings.Contains(err.Error(), "remained cached") && time.Now().Before(deadline) {
			return false, nil
		}
		return true, err
	})
}

// quiet returns when a daemon has stopped sending requests to the store.
func quiet(ctx context.Context, d *daemon.Daemon) error {
	last := -1.0
	return until(ctx, 250*time.Millisecond, func() (bool, error) {
		requests, err := d.Metric(ctx, "tierfs_store_requests_total")
		same := requests == last
		last = requests
		return same, err
	})
}
