package upload

import (
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/loop"
)

// Status returns the part of the mount's status that says where the segments are, and which background work
// is pending. It costs as much as [evict.Evictor.Survey], and never waits for the store.
func (b *Background) Status() status.Status {
	s := b.Evictor.Survey()
	b.addWork(&s)
	b.Evictor.AddFindings(&s)
	b.Housekeeper.AddFindings(&s)
	return s
}

// addWork adds the state of the uploads and the deletions to the status of the segments.
func (b *Background) addWork(s *status.Status) {
	notOwner := b.volume.Owner.Err()
	s.Owner = notOwner == nil
	s.Disowned = errors.Is(notOwner, ownership.ErrNotOwner)
	if notOwner != nil {
		s.OwnerWhy = notOwner.Error()
	}

	running, queued := b.uploader.counts()
	s.UploadsRunning = int64(running)
	s.UploadsQueued = int64(queued)
	s.UploadStalled, s.UploadStalledWhy = b.stalled(s, time.Now())
	s.Paused = b.Gate.Paused()
	s.Tombstones = int64(len(b.volume.Deletions.Pending()))
}

// stalled reports whether uploads are stalled, and why. Uploads never count as stalled while none
// is due, because there may have been no request since the last failure, and the store may have
// recovered.
func (b *Background) stalled(s *status.Status, now time.Time) (bool, string) {
	if s.UploadLagBytes == 0 {
		return false, ""
	}
	unknownSince, ownerErr := b.Gate.OwnerUnknown()
	since, unreachable := b.opt.Unreachable()
	switch long, why := b.uploader.stall(now); {
	case s.Disowned:
		return true, s.OwnerWhy
	case ownerErr != nil && now.Sub(unknownSince) >= loop.StalledAfter:
		return true, ownerErr.Error()
	case long >= loop.StalledAfter:
		return true, why
	case unreachable: // package health recognizes this text
		return true, "the store has been unreachable since " + since.UTC().Format(time.RFC3339)
	}
	return false, ""
}
