package inventory

import (
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/internal/inventory/inventorytest"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// A volume may upload later segments while it waits for another volume to upload an earlier one. Its manifest then has neighbours between which
// a segment is missing. That is told from offsets that the broker itself has left out.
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
		"left out before one uploaded since": {named: []uint64{0}, empty: []uint64{40}, later: []uint64{80}, next: 80, want: "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			b, inc := inventorytest.New(t), marker.NewIncarnation()
			m := source.Manifest{Path: "t-0", Layout: layout.Kafka, Incarnation: inc.String(), Empty: c.empty, Next: c.next, Registry: map[string]source.Registration{
				inc.String(): {Prefix: source.PartitionKey("p", "v", "t-0", inc), Path: "t-0", Layout: layout.Kafka},
			}}
			for _, start := range c.named {
				m.Records = append(m.Records, b.Segment("t-0", inc, start, inventorytest.First))
			}
			raw, err := source.EncodeManifest(m)
			if err != nil {
				t.Fatal(err)
			}
			b.Object(source.ManifestKey("p", "v", inc), raw, nil)
			b.Later(source.ManifestKey("p", "v", inc))
			for _, start := range c.later {
				b.Segment("t-0", inc, start, inventorytest.First)
			}
			if got := fmt.Sprint(read(t, b).Partitions[0].Missing); got != c.want {
				t.Errorf("missing: %s, want %s", got, c.want)
			}
		})
	}
}
