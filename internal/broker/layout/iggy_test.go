package layout_test

import (
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// Only Iggy's partition directories are partitions, with or without "streams/" in front;
// fenced ones are not tiered.
func TestIggyClassify(t *testing.T) {
	none := layout.Partition{}
	classify(t, layout.Iggy, []classified{
		{"streams/0/topics/0/partitions/0", part("0/0", "0"), ""},
		{"streams/12/topics/34/partitions/56", part("12/34", "56"), ""},
		{"12/topics/34/partitions/56", part("12/34", "56"), ""},
		{"streams/1/topics/2/partitions/3.fenced.1", part("1/2", "3"), layout.Fenced},
		{"1/topics/2/partitions/3.fenced.12", part("1/2", "3"), layout.Fenced},

		{"", none, layout.NotPartition},
		{".", none, layout.NotPartition},
		{"streams", none, layout.NotPartition},
		{"streams/0", none, layout.NotPartition},
		{"streams/0/topics", none, layout.NotPartition},
		{"streams/0/topics/0", none, layout.NotPartition},
		{"streams/0/topics/0/partitions", none, layout.NotPartition},
		{"streams/0/topics/0/partitions/", none, layout.NotPartition},
		{"streams/0/topics/0/partitions/0/offsets", none, layout.NotPartition},
		{"streams/0/topics/0/partitions/0/prepares-1", none, layout.NotPartition},
		{"streams/0/topics/0/partitions/0/.install-backup", none, layout.NotPartition},
		{"streams/0/topics/0/partitions/0.fenced.", none, layout.NotPartition},
		{"streams/0/topics/0/partitions/0.fenced.x", none, layout.NotPartition},
		{"streams/0/topics/0/partitions/00", none, layout.NotPartition},
		{"streams/x/topics/0/partitions/0", none, layout.NotPartition},
		{"streams/0/topics/x/partitions/0", none, layout.NotPartition},
		{"streams/0/topics/1/2/partitions/0", none, layout.NotPartition},
		{"streams/streams/0/topics/0/partitions/0", none, layout.NotPartition},
		{"other/0/topics/0/partitions/0", none, layout.NotPartition},
		{"metadata", none, layout.NotPartition},
	})
}

// Iggy's segments may have a gap between them only with an anchor, and never overlap.
func TestIggyFollows(t *testing.T) {
	r := rules(t, layout.Iggy)
	for _, c := range []struct {
		what      string
		end, next uint64
		anchored  bool
		want      layout.Reason
	}{
		{"just below", 9, 10, false, ""},
		{"gap", 9, 11, false, layout.Gap},
		{"gap with an anchor", 9, 11, true, ""},
		{"overlap", 9, 9, false, layout.Overlap},
		{"overlap with an anchor", 9, 5, true, layout.Overlap},
	} {
		t.Run(c.what, func(t *testing.T) {
			if got := r.Follows(c.end, c.next, c.anchored); got != c.want {
				t.Fatalf("%q", got)
			}
		})
	}
}

// Iggy's layout keeps its suffixes and default limits, and needs no checkpoint for an
// eviction.
func TestIggyConstants(t *testing.T) {
	r := rules(t, layout.Iggy)
	if r.Kind() != layout.Iggy || r.Format() != segment.Iggy || r.IndexSuffix() != ".index" || r.AnchorSuffix() != ".anchor" {
		t.Error("names")
	}
	if !slices.Equal(r.SidecarSuffixes(), []string{".index"}) || r.Disqualifies("00000000000000000042.log.swap") != "" {
		t.Error("wrong sidecar files")
	}
	if r.FetchTimeout() != 9*time.Second || r.MaxBlocked(2) != 7 || r.MaxBlocked(0) != 1 || r.ReadsOneByOne() || r.UsedFirst(layout.Partition{}) || r.FirstFetch() != 64<<10 || r.QuietTime() != 0 {
		t.Error("limits")
	}
	b, err := r.Bounds(layout.CheckpointsIn(files{}.read))
	if err != nil || b.Evictable(part("0/0", "0"), time.Time{}, 1<<60) != "" {
		t.Error("bounds")
	}
}
