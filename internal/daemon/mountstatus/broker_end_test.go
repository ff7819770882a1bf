package mountstatus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/summary"
)

// The machine fails, and an hour later the mount starts without its broker.
func TestBrokerEndsWithItsMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount()
		m.Summary = func() *summary.Summary {
			return &summary.Summary{VolumeID: "id", BrokerStopped: m.status.BrokerStopped}
		}
		m.heartbeat = time.Now()
		m.putsInAMinute(t)
		failed := time.Now()
		m.Checkpointed = func() time.Time { return failed }

		time.Sleep(time.Hour)
		m.checked, m.published = nil, nil
		m.heartbeat, m.status.BrokerStopped = time.Now(), true
		m.putsInAMinute(t)
		if got := m.published.BrokerChanged; !got.Equal(failed) {
			t.Errorf("got %v, want %v", got, failed)
		}

		// The broker runs without the mount.
		time.Sleep(72 * time.Hour)
		failed = time.Now().Add(-time.Hour)
		m.checked, m.published = nil, nil
		m.heartbeat = time.Now()
		m.putsInAMinute(t)
		if got := m.published.BrokerChanged; !got.Equal(failed) {
			t.Errorf("after a time without the mount, got %v, want %v", got, failed)
		}
	})
}
