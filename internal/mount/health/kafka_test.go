package health

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/admin"
)

// Wrong settings are a problem at once, and other failures only if they outlast a broker's restart.
func TestKafkaConnection(t *testing.T) {
	recent, old := now.Add(-time.Minute), now.Add(-time.Hour)
	for _, c := range []struct {
		status admin.KafkaConnection
		want   string
	}{
		{admin.KafkaConnection{Captured: recent}, ""},
		{admin.KafkaConnection{Captured: old, IntervalSeconds: 7200}, ""},
		{admin.KafkaConnection{Captured: old, Cause: "connection", Since: recent}, ""},
		{admin.KafkaConnection{Captured: old}, "out of date"},
		{admin.KafkaConnection{Cause: "settings", Since: now}, "settings"},
		{admin.KafkaConnection{Captured: recent, Cause: "incomplete", Since: old}, "a part"},
		{admin.KafkaConnection{Captured: recent, Cause: "store", Since: old}, "cannot save"},
	} {
		s := healthyStatus()
		s.Kafka = &c.status
		if got := kafkaConnection(mount{s, now}).problem; (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q, want %q", c.status, got, c.want)
		}
	}
}
