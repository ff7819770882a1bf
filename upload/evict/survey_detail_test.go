package evict

import (
	"testing"

	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

func TestLogSizeOfASegment(t *testing.T) {
	for name, c := range map[string]struct {
		state           volume.State
		active          bool
		size, allocated int64
		local, uploaded int64
	}{
		"preallocated by XFS":   {state: volume.Local, active: true, size: 100, allocated: 8192, local: 100},
		"preallocated by Kafka": {state: volume.Local, active: true, size: 1 << 30, allocated: 4096, local: 4096},
		"uploaded":              {state: volume.Uploaded, size: 100, allocated: 8192, local: 100, uploaded: 100},
		"remote":                {state: volume.Remote, size: 100, allocated: 4096},
	} {
		s := Segment{Usage: volume.Usage{Size: c.size, Allocated: c.allocated}}
		s.State, s.Active = c.state, c.active
		var topic status.Topic
		includeSizes(&topic, s, stateOf(s.Segment))
		if topic.LocalLogBytes != c.local || topic.UploadedLogBytes != c.uploaded {
			t.Errorf("%s: %d bytes are local and %d uploaded, want %d and %d", name, topic.LocalLogBytes, topic.UploadedLogBytes, c.local, c.uploaded)
		}
	}
}
