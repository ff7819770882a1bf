package catalog

import (
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/archive/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/marker"
)

// A new replica gets the segments of the current replicas, including their uploads after the last
// manifest, although the segments of a former replica reach further.
func TestAlignedWithReplicas(t *testing.T) {
	m := &chainBuilder{inventory: newInventory(&Log{Name: "t-0", c: &Catalog{}, q: Query{Group: "g"}})}
	segment := func(start, end uint64, named bool) *Segment {
		s := &Segment{named: named}
		s.Start, s.End = start, end
		s.Copies = []*Copy{{Marker: marker.Marker{Flags: marker.FlagShared}, Registration: &storefmt.Registration{}, upload: &upload{root: storefmt.SharedKey("", "g", "t-0")}}}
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

// A replica's upload that is newer than its manifest is used, although it overlaps a segment of
// another replica. The upload of a replica that has since moved away is not.
func TestAlignedWithUploadAfterManifest(t *testing.T) {
	for moved, want := range map[bool]string{false: "start 0: 0-9 10-19 20-29", true: "start 0: 0-9 [pending 10-]"} {
		b := catalogtest.New(t)
		v, w := b.Replica("v", 1, running), b.Replica("w", 2, running)
		w.Log("t-0").Upload(0, 10).Upload(15, 20, 30)
		w.PutManifests()
		l := v.Log("t-0").Upload(0, 10)
		v.PutManifests()
		l.Upload(10, 20)
		if moved {
			delete(v.Logs, "t-0")
			v.PutManifests()
		}
		c, err := Open(t.Context(), Options{Store: b.Store, Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
		if err != nil {
			t.Fatal(err)
		}
		got, err := c.Log(t.Context(), Query{Name: "t-0", Group: catalogtest.Cluster})
		if err != nil {
			t.Fatal(err)
		}
		if summary(got) != want {
			t.Errorf("moved is %t: got %s, want %s", moved, summary(got), want)
		}
	}
}
