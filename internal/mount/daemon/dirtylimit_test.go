package daemon

import (
	"testing"

	"github.com/tierfs/tierfs/layout"
)

// TestDirtyLimitByBroker checks that the cap on dirty bytes is lower only for a broker that waits for
// write-back at the end of each segment.
func TestDirtyLimitByBroker(t *testing.T) {
	for kind, less := range map[layout.Kind]bool{layout.Iggy: true, layout.Kafka: false, layout.Generic: false} {
		broker, err := layout.Find(kind, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := brokerDirtyLimit(broker); (got < maxDirtyCap) != less {
			t.Errorf("%s: %d bytes", kind, got)
		}
	}
	if got := brokerDirtyLimit(nil); got < maxDirtyCap {
		t.Errorf("an unknown broker: %d bytes", got)
	}
}
