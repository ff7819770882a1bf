package catalog

import (
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// A volume may upload later segments while it waits for another volume to upload an earlier one.
// Its manifest then has neighbours between which a segment is missing. That is told from offsets
// that the broker itself has left out.
func TestGapsInManifest(t *testing.T) {
	for name, c := range map[string]struct {
		named, empty, later []uint64 // starts of segments of 40 offsets; later ones are uploaded after the manifest
		next                uint64
		want                string
	}{
		"not uploaded":                       {named: []uint64{0, 80}, next: 40, want: "[{40 79}]"},
		"not uploaded, behind an empty one":  {named: []uint64{0, 80}, empty: []uint64{40}, next: 50, want: "[{40 79}]"},
		"the first one is not uploaded":      {named: []uint64{40, 80}, next: 0, want: "[{0 39}]"},
		"uploaded since":                     {named: []uint64{40, 120}, later: []uint64{0, 80}, next: 0, want: "[]"},
		"left out by the broker":             {named: []uint64{0, 80}, next: 120, want: "[]"},
		"left out before one uploaded since": {named: []uint64{0}, later: []uint64{80}, next: 80, want: "[]"},
		"emptied before one uploaded since":  {named: []uint64{0}, empty: []uint64{40}, later: []uint64{80}, next: 80, want: "[{40 79}]"},
	} {
		t.Run(name, func(t *testing.T) {
			b, inc := catalogtest.New(t), marker.NewIncarnation()
			m := bucket.Manifest{Empty: c.empty, Next: c.next}
			for _, start := range c.named {
				m.Records = append(m.Records, b.Segment("t-0", inc, start, catalogtest.First))
			}
			putManifest(t, b, inc, m)
			for _, start := range c.later {
				b.Segment("t-0", inc, start, catalogtest.First)
			}
			if got := fmt.Sprint(gapsOf(read(t, b).Logs[0])); got != c.want {
				t.Errorf("missing: %s, want %s", got, c.want)
			}
		})
	}
}

// Segments that the broker has cut off stay in the store for a while. They join none that were
// written since, also where the offsets fit.
func TestCutSegmentsJoinNoLog(t *testing.T) {
	second := func(uint64) int32 { return 1 }
	t.Run("the manifest is from before", func(t *testing.T) {
		b, inc, m := catalogtest.New(t), marker.NewIncarnation(), bucket.Manifest{Next: 120}
		for _, start := range []uint64{0, 40, 80} {
			m.Records = append(m.Records, b.Segment("t-0", inc, start, catalogtest.First))
		}
		putManifest(t, b, inc, m)
		b.Segment("t-0", inc, 40, second)
		if got := read(t, b).String(); got != "t-0 next 80: 0-39 40-79" {
			t.Error(got)
		}
	})
	t.Run("the new one is not uploaded", func(t *testing.T) {
		b, inc := catalogtest.New(t), marker.NewIncarnation()
		first := b.Segment("t-0", inc, 0, catalogtest.First)
		b.Segment("t-0", inc, 40, catalogtest.First)
		putManifest(t, b, inc, bucket.Manifest{Next: 40, Records: bucket.Markers{first, b.Segment("t-0", inc, 80, second)}})
		if got := read(t, b).String(); got != "t-0 next 120: 0-39 80-119 missing [{40 79}]" {
			t.Error(got)
		}
	})
}

// putManifest stores m as the manifest of partition t-0.
func putManifest(t *testing.T, b *catalogtest.Bucket, inc marker.Incarnation, m bucket.Manifest) {
	t.Helper()
	m.Path, m.Layout, m.Incarnation = "t-0", layout.Kafka, inc.String()
	m.Registry = map[string]bucket.Registration{m.Incarnation: {Prefix: bucket.PartitionKey("p", "v", m.Path, inc), Path: m.Path, Layout: m.Layout}}
	raw, err := bucket.EncodeManifest(m)
	if err != nil {
		t.Fatal(err)
	}
	b.Object(bucket.ManifestKey("p", "v", inc), raw, nil)
	b.AdvanceModTime(bucket.ManifestKey("p", "v", inc))
}
