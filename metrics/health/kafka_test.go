package health

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// Wrong settings are a problem at once, and other failures only if they outlast a broker's restart.
func TestKafkaConnection(t *testing.T) {
	recent, old := now.Add(-time.Minute), now.Add(-time.Hour)
	for _, c := range []struct {
		status status.KafkaConnection
		want   string
	}{
		{status.KafkaConnection{Captured: recent}, ""},
		{status.KafkaConnection{Captured: old, IntervalSeconds: 7200}, ""},
		{status.KafkaConnection{Captured: old, Cause: "connection", Since: recent}, ""},
		{status.KafkaConnection{Captured: old}, "out of date"},
		{status.KafkaConnection{Cause: "settings", Since: now}, "settings"},
		{status.KafkaConnection{Captured: recent, Cause: "incomplete", Since: old}, "a part"},
		{status.KafkaConnection{Captured: recent, Cause: "store", Since: old}, "cannot save"},
	} {
		s := healthyStatus()
		s.Kafka = &c.status
		if got := kafkaConnection(mount{s, now}).problem; (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q, want %q", c.status, got, c.want)
		}
	}
}

// A transaction may stay open for Kafka's longest timeout.
func TestPointDelayed(t *testing.T) {
	for delay, want := range map[time.Duration]bool{15 * time.Minute: false, 30 * time.Minute: true} {
		s := healthyStatus()
		s.Kafka = &status.KafkaConnection{IntervalSeconds: 60, PointDelay: "a transaction is open", PointDelayed: now.Add(-delay)}
		if got := pointDelayed(mount{s, now}); (got.detail == s.Kafka.PointDelay) != want {
			t.Errorf("after %s: %+v", delay, got)
		}
	}
}

func TestNewMountWaitsForItsBroker(t *testing.T) {
	s := healthyStatus()
	s.BrokerStopped = true
	s.Started = now.Add(-time.Second)
	if found := Problems(s, now); len(found) > 0 {
		t.Errorf("got %+v", found)
	}
}
