package evict

import (
	"cmp"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// unstoredSegment describes the oldest segment that has not been uploaded, and that would therefore be
// lost with the disk. The zero value means that there is none. Topics that are not tiered do not
// count.
type unstoredSegment struct {
	since     time.Time // when the segment was created
	partition string    // its directory, relative to the backing directory
	// active is set if the broker still writes to the segment. The segment cannot be uploaded until
	// the broker seals it.
	active bool
}

// addTo describes the segment in a status. broker is nil until the layout is detected.
func (u unstoredSegment) addTo(s *status.Status, broker *layout.Broker) {
	if u.since.IsZero() {
		return
	}
	s.UnstoredOldestSeconds = max(time.Since(u.since), 0).Seconds()
	s.UnstoredOldest = u.partition
	s.UnstoredOldestActive = u.active
	if broker != nil && u.active {
		s.UnstoredOldestFix = cmp.Or(broker.SealSetting(), broker.SizeSetting())
	}
}

// include replaces u with s if s is an older segment that has not been uploaded.
func (u *unstoredSegment) include(p *volume.Partition, s Segment) {
	isOlder := u.since.IsZero() || s.Usage.Created.Before(u.since)
	if s.State != volume.Local || s.Usage.Size == 0 || !isOlder {
		return
	}
	*u = unstoredSegment{s.Usage.Created, p.Path(), s.Active}
}
