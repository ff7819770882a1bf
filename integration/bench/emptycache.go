package main

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/daemon"
	"github.com/tierfs/tierfs/integration/rig"
)

// Settings of a cache, and of one that has to drop everything.
const (
	fullCache  = "[cache]\nmax_objects = 100000\ntrim_min_interval = \"1 ms\"\n"
	emptyCache = "[cache]\nmax_objects = 1\ntrim_min_interval = \"1 ms\"\n"
)

// makeCold leaves nothing that a broker has evicted in the page cache or in the chunk cache. Its daemon has the settings fullCache.
func makeCold(ctx context.Context, r *rig.Rig) error {
	if err := r.Forget(); err != nil {
		return err
	}
	return dropChunks(ctx, r.Daemon)
}

// dropChunks empties the chunk cache of a daemon with the settings fullCache, and returns when that fetches nothing any more.
func dropChunks(ctx context.Context, d *daemon.Daemon) error {
	if err := reloadWith(ctx, d, fullCache, emptyCache); err != nil {
		return err
	}
	err := quiet(ctx, d)
	if err == nil {
		err = until(ctx, 5*time.Millisecond, func() (bool, error) {
			status, err := d.Status(ctx)
			return status.Cache.Chunks <= 1, err
		})
	}
	return joined(err, reloadWith(ctx, d, emptyCache, fullCache))
}

// reloadWith replaces lines of a daemon's settings.
func reloadWith(ctx context.Context, d *daemon.Daemon, before, after string) error {
	settings, err := os.ReadFile(d.Config())
	if err != nil {
		return err
	}
	if err := os.WriteFile(d.Config(), []byte(strings.Replace(string(settings), before, after, 1)), 0o600); err != nil {
		return err
	}
	_, err = d.Do(ctx, "reload", d.Mountpoint())
	return err
}

// quiet returns when a daemon asks the store for nothing any more.
func quiet(ctx context.Context, d *daemon.Daemon) error {
	last := -1.0
	return until(ctx, 250*time.Millisecond, func() (bool, error) {
		requests, err := d.Metric(ctx, "tierfs_store_requests_total")
		same := requests == last
		last = requests
		return same, err
	})
}
