package upload

import (
	"time"

	"github.com/tierfs/tierfs/internal/volume/segments"
)

// Unstored describes the oldest segment that has not been uploaded, and that would therefore be
// lost with the disk. The zero value means that there is none. Topics that are not tiered do not
// count.
type Unstored struct {
	Since     time.Time // when the segment was created
	Partition string    // its directory, relative to the backing directory
	// Active is set if the broker still writes to the segment. The segment cannot be uploaded until
	// the broker seals it.
	Active bool
}

// Age returns the age of the segment, or 0 if there is none.
func (u Unstored) Age(now time.Time) time.Duration {
	if u.Since.IsZero() {
		return 0
	}
	return max(now.Sub(u.Since), 0)
}

// include replaces u with s if s is an older segment that has not been uploaded.
func (u *Unstored) include(p *segments.Partition, s Segment) {
	isOlder := u.Since.IsZero() || s.Usage.Created.Before(u.Since)
	if s.State != segments.Local || s.Usage.Size == 0 || !isOlder {
		return
	}
	*u = Unstored{s.Usage.Created, p.Path(), s.Active}
}
