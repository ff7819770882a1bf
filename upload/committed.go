package upload

import (
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// Readers of the store return every record of an uploaded segment. But Kafka also seals segments
// above the high watermark, for example with acks=1 below min.insync.replicas, and even a clean
// election may discard their records. A segment therefore enters its queue only when the
// checkpointed high watermark has reached its end. Until then it is like an active segment: no
// backlog includes it, and the backup stores its committed records.
//
// A partition that the checkpoint does not list, or lists from before its creation, has committed
// nothing. An Iggy segment waits likewise until the server's files show that it is committed.

// watermarkInterval is the time between two reads of the checkpoint while a segment waits for it.
const watermarkInterval = time.Second

// uncommitted has the partitions with sealed segments that wait for the high watermark, and the end
// offset of each one's oldest such segment. Only the goroutine of [uploader.run] changes it, and may
// therefore read it without the lock.
type uncommitted map[*volume.Partition]uint64

func (un uncommitted) includes(p *volume.Partition, s volume.Segment) bool {
	end, waits := un[p]
	return waits && s.Next >= end
}

// isUncommitted reports whether a sealed segment waits for the high watermark.
func (u *uploader) isUncommitted(p *volume.Partition, s volume.Segment) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.uncommitted.includes(p, s)
}

// watermarks returns the checkpoint of the high watermarks.
type watermarks func() layout.Checkpoint

// watermarks returns a function that reads the checkpoint at most once. An unreadable one has no entries.
func (u *uploader) watermarks() watermarks {
	return sync.OnceValue(func() layout.Checkpoint {
		c, err := u.b.volume.Disk.Checkpoint(bucket.WatermarkFile)
		failedBefore := u.watermarksFail.Swap(err != nil)
		if err != nil && !failedBefore {
			u.b.opt.Log.Warn("uploads wait until the high watermarks can be read", "err", err)
		}
		return c
	})
}

func (u *uploader) hasWatermarks() bool { return u.b.volume.Table.Broker().Kind() == layout.Kafka }

// uncommittedReason returns why the segments in u.uncommitted stay local.
func (u *uploader) uncommittedReason() layout.Reason {
	if !u.hasWatermarks() {
		return status.ReasonInWAL
	}
	if u.watermarksFail.Load() {
		return status.ReasonBounds
	}
	return layout.HighWatermark
}

// committed returns the first of a partition's segments, up to the oldest one whose upload must wait
// for the high watermark. It updates u.uncommitted.
func (u *uploader) committed(p *volume.Partition, segs []volume.Segment, marks watermarks) []volume.Segment {
	first := slices.IndexFunc(segs, func(s volume.Segment) bool {
		switch {
		case !needsUpload(s):
			return false
		case !u.hasWatermarks():
			return p.AwaitsCommit(s)
		}
		watermark, _ := marks().Offset(p.Name(), p.Created())
		return s.Next > watermark
	})

	u.mu.Lock()
	defer u.mu.Unlock()
	if first < 0 {
		delete(u.uncommitted, p)
		return segs
	}
	u.uncommitted[p] = segs[first].Next
	return segs[:first]
}

// needsUpload reports whether a segment is sealed and has no object.
func needsUpload(s volume.Segment) bool {
	return !s.Active && s.State == volume.Local && !s.Empty
}

// refreshCommitted refreshes the partitions whose waiting segment may be committed now.
func (u *uploader) refreshCommitted() {
	marks := u.watermarks()
	for p, end := range u.uncommitted {
		if !u.hasWatermarks() || marks().Reaches(p.Name(), p.Created(), end) {
			u.refresh(p, false, marks)
		}
	}
}
