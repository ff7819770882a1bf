package daemon

import (
	"testing"

	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/upload/evict"
)

func TestKeptValuesAndLabels(t *testing.T) {
	for stay, want := range map[evict.LocalRetention][2]string{
		{Recalled: true}: {"brought back by tierfs rehydrate", "rehydrated on request"},
		{Size: 1}:        {"retention: until its partition has 1 B", "retention: until the partition exceeds 1 B"},
	} {
		if got := [2]string{keptBy(&stay), health.ReasonLabel(keptBy(&stay))}; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
