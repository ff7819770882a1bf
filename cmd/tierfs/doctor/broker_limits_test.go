package doctor

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

func TestNoForecastWithoutItsInputs(t *testing.T) {
	for name, c := range map[string]struct {
		segments int64
		kafka    *status.KafkaConnection
		checked  bool
	}{
		"no segment":      {0, nil, false},
		"no connection":   {97, nil, true},
		"no response yet": {97, &status.KafkaConnection{}, false},
		"connected":       {97, &status.KafkaConnection{Captured: time.Now()}, true},
	} {
		s := &status.Status{Layout: "kafka", Kafka: c.kafka, BrokerLimits: &status.BrokerLimits{Segments: c.segments}}
		if d := diagnoseMountedLimits(s)[0]; d.NotChecked == c.checked {
			t.Errorf("%s: %+v", name, d)
		}
	}
}
