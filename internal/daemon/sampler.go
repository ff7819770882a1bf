package daemon

import (
	"context"
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// sampler samples the mount's counters for the status and its web page.
type sampler struct {
	started  time.Time // when this process began to serve
	settings *liveSettings
	metrics  *metrics.Metrics
	cache    *chunkcache.Cache
	volume   *volume.Volume
	server   *fs.Server
	log      *slog.Logger
	samples  health.Activity
}

// requests returns the totals of store requests since the daemon started.
func (h *sampler) requests() status.Requests {
	t := h.metrics.Store.Totals()
	t.Since = h.started
	return t
}

// run adds a sample at each health.SampleInterval, and logs the tiering activity,
// until ctx ends.
func (h *sampler) run(ctx context.Context) {
	tick := time.NewTicker(health.SampleInterval)
	defer tick.Stop()
	moved := activityLog{log: h.log, logged: time.Now()}
	for {
		moved.observe(h.metrics.Moved(), time.Now())
		totals := h.requests()
		cache := h.cache.Stats()
		h.samples.Add(admin.Sample{
			At: time.Now(), Sent: totals.Sent, Received: totals.Received, Hits: int64(cache.Hits), Misses: int64(cache.Misses),
			FailedReads: h.server.ReadFailures().Reads, DiskUsed: diskStatus(h.volume, h.settings.current()).Used,
		}, totals)
		select {
		case <-ctx.Done():
			moved.write(h.metrics.Moved(), time.Now())
			return
		case <-tick.C:
		}
	}
}

// History implements admin.Daemon.
func (h *sampler) History() admin.History { return h.samples.Samples() }
