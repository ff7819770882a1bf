package main

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/tier"
)

// TestStatusOfLastSegments guards that the status says why the last segments stay, with a setting that this broker has, before any disk is full.
func TestStatusOfLastSegments(t *testing.T) {
	for kind, want := range map[string]string{
		"iggy":    "never leaves; a smaller segment_size ",
		"kafka":   "never leaves; a smaller segment.bytes ",
		"generic": "never leaves)",
	} {
		var out strings.Builder
		err := printStatus(&out, &admin.Status{Layout: kind, NotEvictableBytes: map[string]int64{string(tier.ReasonActive): 1 << 30}})
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: %v, %q is not in\n%s", kind, err, want, &out)
		}
	}
}
