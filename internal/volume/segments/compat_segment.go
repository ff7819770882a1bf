package segments

import (
	"time"

	"github.com/tierfs/tierfs/layout"
)

// RecordTimes returns the timestamps of a segment's first and last record, according to its batches.
// For a segment without an object, last is the time of the last write. Unknown times are zero.
func (v *Volume) RecordTimes(s Segment) (first, last time.Time) { return s.recordTimes() }

// Layout is like [Volume.Broker], but returns only the [layout.Rules] interface.
func (v *Volume) Layout() layout.Rules { return v.Broker().Rules() }
