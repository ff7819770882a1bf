package mountstatus

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// requests returns the totals of store requests since the daemon started.
func (r *Reporter) requests() status.Requests {
	t := r.src.Metrics.Store.Totals()
	t.Since = r.src.Started
	return t
}

// sample adds a sample at each health.SampleInterval, and logs the tiering activity,
// until ctx ends.
func (r *Reporter) sample(ctx context.Context) {
	tick := time.NewTicker(health.SampleInterval)
	defer tick.Stop()
	moved := activityLog{log: r.src.Log, logged: time.Now()}
	for {
		moved.observe(r.src.Metrics.Moved(), time.Now())
		totals := r.requests()
		cache := r.src.Cache.Stats()
		r.samples.Add(admin.Sample{
			At: time.Now(), Sent: totals.Sent, Received: totals.Received, Hits: int64(cache.Hits), Misses: int64(cache.Misses),
			FailedReads: r.src.FailedReads().Reads, DiskUsed: diskStatus(r.src.Volume, r.src.Settings()).Used,
		}, totals)
		select {
		case <-ctx.Done():
			moved.write(r.src.Metrics.Moved(), time.Now())
			return
		case <-tick.C:
		}
	}
}

// History implements admin.Daemon.
func (r *Reporter) History() admin.History { return r.samples.Samples() }
