package report

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/recovery/realign"
)

func TestRealignPreview(t *testing.T) {
	in := bucket.RealignIntent{Topic: "t", Leader: 1, Replicas: []int32{1, 2, 3}, Replace: []int32{2, 3}}
	r := &realign.Report{Unfinished: []bucket.RealignIntent{in}, Partitions: []*realign.Diverged{
		{RealignIntent: in, WastedBytes: 2 << 40, WastedMonth: 47.1, Currency: "USD", LeaderDiffers: "its leader differs"},
		{RealignIntent: in, WastedBytes: 1 << 40, LeftOut: "set segment.jitter.ms to 0"},
	}}
	var out strings.Builder
	if err := Realignment(&out, r, false); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"t-0 is unfinished", "t-0 2.0 TiB 47.10 USD 1 2 3 replace without a spare broker: only 2 replicas",
		"left out: set segment.jitter.ms", "3.0 TiB in 2 partitions, 47.10 USD per month",
		"Add --yes to free 2.0 TiB", "t-0: its leader differs",
	} {
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("%q is not in\n%s", want, &out)
		}
	}
}
