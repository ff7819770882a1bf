package daemon

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/flow"
	"github.com/tierfs/tierfs/internal/mount/health"
)

// throughput has the rates of the uploads and of the backup for the status.
type throughput struct {
	uploads, backup atomic.Pointer[admin.Throughput]
	backupSent      atomic.Int64 // bytes
}

// measureThroughput updates d.throughput until ctx ends.
func (d *daemon) measureThroughput(ctx context.Context) {
	tick := time.NewTicker(health.SampleInterval)
	defer tick.Stop()
	var uploads, backup flow.Window
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		s, atBandwidth := d.background.Flow()
		common := d.conn.UploadLimit()
		if atBandwidth {
			common = flow.Bandwidth
		}
		d.throughput.uploads.Store(addSample(&uploads, s, common))
		if d.backup != nil {
			s = d.backup.Flow()
			s.Sent = d.throughput.backupSent.Load()
			d.throughput.backup.Store(addSample(&backup, s, common))
		}
	}
}

// addSample returns a window's rates with a further sample, or nil. A limit that is common to all
// requests replaces the flow's own, because more requests would not help.
func addSample(w *flow.Window, s flow.Sample, common flow.Limit) *admin.Throughput {
	if s.Limit != flow.None {
		s.Limit = cmp.Or(common, s.Limit)
	}
	r, ok := w.Add(s, time.Now())
	if !ok {
		return nil
	}
	return &admin.Throughput{Ingest: r.Ingest, Upload: r.Upload, Limit: string(r.Limit), FallingBehind: r.FallingBehind}
}
