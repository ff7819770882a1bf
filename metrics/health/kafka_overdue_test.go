package health

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// With the default interval, the announced loss is five minutes.
func TestLostConnectionIsAnErrorAfterTheAnnouncedLoss(t *testing.T) {
	ago := func(minutes time.Duration) time.Time { return now.Add(-minutes * time.Minute) }
	for name, test := range map[string]struct {
		change func(*status.Status)
		want   status.Severity
	}{
		"beyond it":              {func(*status.Status) {}, status.SeverityError},
		"wrong settings":         {func(s *status.Status) { s.Kafka.Cause = "settings" }, status.SeverityError},
		"it has never worked":    {func(s *status.Status) { s.Kafka.Captured = time.Time{} }, status.SeverityError},
		"within it":              {func(s *status.Status) { s.Backup.IntervalSeconds = 120 }, status.SeverityWarning},
		"no backup":              {func(s *status.Status) { s.Backup = nil }, status.SeverityWarning},
		"the broker is starting": {func(s *status.Status) { s.WithoutBroker = ago(1) }, status.SeverityWarning},
	} {
		s := healthyStatus()
		s.Backup = &status.Backup{State: "on", IntervalSeconds: 60}
		s.Kafka = &status.KafkaConnection{Captured: ago(7), Cause: "connection", Since: ago(6)}
		test.change(s)
		if got := Problems(s, now); len(got) != 1 || got[0].Code != "kafka-connection" || got[0].Severity != test.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
