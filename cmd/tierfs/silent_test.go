package main

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/admin"
)

// The status has one line for each silent volume, and does not show an unknown size as 0.
func TestStatusPrintsSilentVolumes(t *testing.T) {
	since := time.Now().Add(-75 * time.Hour)
	s := admin.Status{SilentVolumes: []admin.SilentVolume{
		{Name: "kafka-3", Node: "3", Since: since, PinnedBytes: 5 << 30, Counted: since},
		{Name: "drill", Since: since, Unmounted: true, Clone: true},
	}}
	var out strings.Builder
	if err := printStatus(&out, &s); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"kafka-3, node 3: no heartbeat for 3 days, pins 5.0 GiB; if it is permanently gone, see `tierfs gc`",
		"drill, a clone: unmounted for 3 days, pinned bytes not counted yet",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the status lacks %q:\n%s", want, out.String())
		}
	}
}
