package upload

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/flow"
)

// flowCounters count the bytes of segments, before compression. Both include adopted segments.
type flowCounters struct {
	sent     atomic.Int64 // including the progress of the running uploads
	finished atomic.Int64
}

func (c *flowCounters) noteFinished(r result) {
	c.finished.Add(r.marker.Size)
	if r.adopted {
		c.sent.Add(r.marker.Size)
	}
}

// Flow returns a sample of the uploads for the daemon's status. atBandwidth reports whether the
// uploads and the users of [Background.Throttle] together use up the bandwidth limit.
func (b *Background) Flow() (s flow.Sample, atBandwidth bool) {
	u := b.uploader
	atBandwidth = b.options().Bandwidth != flow.Unlimited && u.limiter.Tokens() < float64(u.limiter.Burst())/2
	s.Limit = u.currentLimit(time.Now())
	s.WaitsForDisk = b.volume.Pacer.Limits(diskpacer.Upload, diskpacer.Evict) && u.active() > 0
	if s.WaitsForDisk {
		s.Limit = cmp.Or(s.Limit, status.LimitDiskOrCPU)
	}
	if s.Limit == status.NoLimit && u.isIdle() {
		return s, atBandwidth
	}
	s.Read = b.volume.Transfers.VerifiedBytes()
	s.Sent = u.flow.sent.Load()
	finished := u.flow.finished.Load()
	sealed, active := u.UnuploadedBytes()
	s.Waiting = sealed
	s.Due = finished + sealed
	s.Written = s.Due + active
	return s, atBandwidth
}

// isIdle reports whether no segment awaits its upload, not even a rejected one.
func (u *uploader) isIdle() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.queues) == 0
}

// UnuploadedBytes returns the size of the tiered partitions' segments that have no upload.
// Uncommitted segments count as active, because they are no backlog of the uploads.
func (u *uploader) UnuploadedBytes() (sealed, active int64) {
	for _, p := range u.b.volume.Table.Partitions() {
		if u.b.opt.Retention.UntieredReason(p) != "" {
			continue
		}
		for _, s := range p.NotUploaded() {
			if s.State != volume.Local {
				continue
			}
			switch use, err := s.File.Usage(); {
			case err != nil: // the broker has deleted the segment
			case s.Active || u.isUncommitted(p, s):
				active += use.Size
			default:
				sealed += use.Size
			}
		}
	}
	return sealed, active
}

// currentLimit returns what keeps the uploads of waiting segments from beginning. Backoffs, refusals
// and the stagger delay are no such limits.
func (u *uploader) currentLimit(now time.Time) status.Limit {
	u.mu.Lock()
	defer u.mu.Unlock()
	var waiting, windowFull, lacksMemory bool
	runningBytes := u.runningBytes()
	for _, q := range u.queues {
		if q.awaitsCapacity(now) {
			waiting = true
			windowFull = windowFull || q.windowFull()
			lacksMemory = lacksMemory || u.lacksMemory(q, runningBytes)
		}
	}
	opt := u.b.options()
	_, bottleneck := u.link.state()
	_, withoutSlot := u.link.counts()
	switch {
	case u.running == 0, u.outage.failures > 0:
		return status.NoLimit
	case withoutSlot > 0 && bottleneck != status.NoLimit:
		return bottleneck
	case !waiting:
		return status.NoLimit
	case u.linkFull():
		return bottleneck
	case u.running >= opt.Concurrency:
		return status.LimitConcurrency
	case u.running >= opt.maxRunning():
		return status.LimitBandwidth
	case lacksMemory:
		return status.LimitMemory
	case windowFull:
		return status.LimitPartitionWindow
	}
	return status.LimitDiskOrCPU
}

// awaitsCapacity reports whether the queue has a segment that waits only for other uploads.
func (q *partitionQueue) awaitsCapacity(now time.Time) bool {
	if q.waiting == 0 || q.failures > 0 || q.windowClosed || q.notBefore.After(now) {
		return false
	}
	if !q.busy() {
		return q.waiting > 1 || now.Sub(q.queuedSince) >= rampUpAfter
	}
	return slices.ContainsFunc(q.following, func(s volume.Segment) bool {
		return !q.isRunning(s) && !q.rejected[s.Start].until.After(now)
	})
}
