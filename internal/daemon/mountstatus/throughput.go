package mountstatus

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/flow"
)

// throughput has the rates of the uploads and of the backup for the status.
type throughput struct {
	uploads, backup atomic.Pointer[status.Throughput]
	trend           atomic.Pointer[status.Trend]  // of the uploads; nil before the first sample
	limits          atomic.Pointer[config.Upload] // the settings under which the rates were measured
}

// under returns the rates of the uploads and of the backup. Both are nil if a reload has changed the
// limits since, because the status would advise what the operator has just done.
func (t *throughput) under(c *config.Config) (uploads, backup *status.Throughput) {
	if !t.measuredUnder(c) {
		return nil, nil
	}
	return t.uploads.Load(), t.backup.Load()
}

func (t *throughput) uploadTrend() status.Trend {
	if trend := t.trend.Load(); trend != nil {
		return *trend
	}
	return status.TrendBrief
}

func (t *throughput) measuredUnder(c *config.Config) bool {
	limits := t.limits.Load()
	return limits != nil && *limits == c.Upload
}

// measureThroughput updates r.throughput until ctx ends.
func (r *Reporter) measureThroughput(ctx context.Context) {
	tick := time.NewTicker(health.SampleInterval)
	defer tick.Stop()
	var uploads, backup flow.Window
	var backlog flow.Backlog
	var stalled time.Duration
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		c := r.src.Settings()
		if !r.throughput.measuredUnder(c) {
			uploads, backup = flow.Window{}, flow.Window{}
			backlog = flow.Backlog{}
		}

		s, atBandwidth := r.src.Background.Flow()

		// A stall of the disk slows the requests down that read from it, which says nothing about the
		// link.
		stalledBefore := stalled
		stalled = r.src.Disk.TimeStalled()
		if stalled != stalledBefore {
			uploads, backup = flow.Window{}, flow.Window{}
			r.src.Conn.ForgetUploadRate()
		}

		common := r.src.Conn.UploadLimit()
		if atBandwidth {
			common = status.LimitBandwidth
		}
		r.throughput.trend.Store(new(backlog.Add(s.Waiting, time.Now())))
		r.throughput.uploads.Store(addSample(&uploads, s, common))
		if r.src.Backup != nil {
			s = r.src.Backup.Flow()
			s.Sent = r.src.BackupSent.Load()
			s.Read = s.Sent
			s.WaitsForDisk = r.src.Pacer.Limits(diskpacer.Backup)
			r.throughput.backup.Store(addSample(&backup, s, common))
		}
		r.throughput.limits.Store(&c.Upload)
	}
}

// addSample returns a window's rates with a further sample, or nil. A limit that is common to all
// requests replaces the flow's own, because more requests would not help.
func addSample(w *flow.Window, s flow.Sample, common status.Limit) *status.Throughput {
	if s.Limit != status.NoLimit {
		s.Limit = cmp.Or(common, s.Limit)
	}
	// A faster disk would not help either. The link is no such limit, because slow reads also make
	// requests slow.
	if common == status.LimitBandwidth || common == status.LimitThrottling {
		s.WaitsForDisk = false
	}

	r, ok := w.Add(s, time.Now())
	if !ok {
		return nil
	}
	return &status.Throughput{Ingest: r.Ingest, Upload: r.Upload, Limit: string(r.Limit), FallingBehind: r.FallingBehind, GrownInADay: r.GrownInADay}
}
