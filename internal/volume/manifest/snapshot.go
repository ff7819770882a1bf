package manifest

import (
	"iter"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// A Snapshot is one consistent view of a partition in the segment table.
type Snapshot struct {
	Broker *layout.Broker // nil while the layout is unknown
	Dir    linux.Handle
	Path   string // relative to the volume's root
	State  backing.PartitionState
	Files  *LogFiles
	Tiered bool
	// Unlisted is set for an attached partition until the broker has written its topic id, and
	// for one that counts as removed. No manifest lists such a partition.
	Unlisted bool

	Compacted bool // the uploads are those of a compacted log
	Retained  bool // the stored manifest stays valid while the log cleaner replaces all segments
	Cleaner   bucket.CleanerProgress
	SettledAt uint64 // the lowest Next of a consistent manifest
	// First is the log's first base offset. It is also right while the log cleaner swaps that
	// segment.
	First uint64

	Count          int    // the number of segments
	Oldest, Active uint64 // the base offsets of the first and the last segment, or 0
	// Segments yields the segments in ascending order. It reads each one's state as it gets there.
	Segments iter.Seq[Segment]
}

// A Segment is one segment of a [Snapshot].
type Segment struct {
	Start    uint64
	Next     uint64 // the base offset of the next segment; 0 if Active is set
	Active   bool
	Empty    bool          // sealed, and without data
	Uploaded bool          // an object has the data
	Marker   marker.Marker // valid if Uploaded is set
}

func (s Snapshot) hasUploads() bool {
	for seg := range s.Segments {
		if seg.Uploaded {
			return true
		}
	}
	return false
}
