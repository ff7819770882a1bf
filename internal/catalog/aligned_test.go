package catalog

import (
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
)

// A new replica gets the segments of the current replicas, including their uploads after the last
// manifest, although the segments of a former replica reach further.
func TestAlignedWithReplicas(t *testing.T) {
	m := &merge{Log: &Log{Name: "t-0", c: &Catalog{}, q: Query{Group: "g"}}}
	segment := func(start, end uint64, named bool) *Segment {
		s := &Segment{named: named}
		s.Start, s.End = start, end
		s.Copies = []*Copy{{Record: marker.Record{Flags: marker.FlagShared}, Registration: &source.Registration{}, upload: &upload{root: source.SharedKey("", "g", "t-0")}}}
		return s
	}
	first, second, unnamed := segment(0, 9, true), segment(10, 19, true), segment(20, 29, false)
	all := []*Segment{segment(0, 4, false), first, segment(5, 14, false), second, segment(15, 24, false), unnamed, segment(25, 34, false)}
	if got := m.alignedWithReplicas(all); !slices.Equal(got, []*Segment{first, second, unnamed}) {
		for _, s := range got {
			t.Errorf("the offsets %d to %d are kept", s.Start, s.End)
		}
		t.Fatalf("%d segments are kept, want those from 0, 10 and 20", len(got))
	}
}
