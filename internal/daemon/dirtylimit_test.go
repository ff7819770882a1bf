package daemon

import (
	"testing"

	"github.com/tierfs/tierfs/layout"
)

// TestRoomForGathered guards that less is gathered for a broker that waits at the end of each segment until all of it is sent, and for no other one.
func TestRoomForGathered(t *testing.T) {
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
