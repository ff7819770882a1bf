package upload

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/upload/evict"
)

// checkResources tells the pacer how full the disk is, and updates the memory for uploads.
func (b *Background) checkResources() {
	b.Evictor.ReportUsage()
	b.uploader.memory.Store(b.opt.PageCache() / 2)
}

// paced returns the context for the disk reads of an attempt.
func (u *uploader) paced(ctx context.Context, a *attempt) context.Context {
	if a.urgent {
		return u.b.volume.Pacer.For(ctx, diskpacer.Evict)
	}
	return u.b.volume.Pacer.For(ctx, diskpacer.Upload)
}

// runningBytes returns the size of the segments that are being uploaded from memory. The caller
// holds u.mu.
func (u *uploader) runningBytes() (bytes int64) {
	for _, q := range u.queues {
		if q.size <= u.memory.Load() {
			bytes += int64(len(q.running)) * q.size
		}
	}
	return bytes
}

// lacksMemory reports whether the queue's next segment must wait until it fits into the page cache
// beside the running ones, because its PUT would otherwise read the disk again. A segment that never
// fits gains nothing by waiting. The caller holds u.mu.
func (u *uploader) lacksMemory(q *partitionQueue, running int64) bool {
	memory := u.memory.Load()
	return q.size <= memory && running+q.size > memory
}

// maintainReserve maintains the disk space that is reserved for write-back. It runs in its own
// loop, so that a hung eviction or upload does not delay writers that wait for free space.
func (b *Background) maintainReserve(ctx context.Context) {
	tick := time.NewTicker(evict.CheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			b.volume.Disk.Reserve.Resize()
			b.checkResources()
		}
	}
}
