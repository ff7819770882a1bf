package mountstatus

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafkalimits"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/metrics/status"
)

func TestSegmentsThatTheRetentionLeadsTo(t *testing.T) {
	const days30 = "2592000000"
	topic := func(ms, bytes string) *clusterstate.Topic {
		return &clusterstate.Topic{Effective: map[string]string{"cleanup.policy": "delete", "retention.ms": ms, "retention.bytes": bytes}}
	}
	for name, c := range map[string]struct {
		hours   time.Duration
		trimmed bool
		topic   *clusterstate.Topic
		growth  int64
	}{
		"unknown, and reached":     {240, true, nil, 0},
		"unknown, and not reached": {240, false, nil, 3650},
		"unlimited":                {240, true, topic("-1", "-1"), 3650},
		"unlimited, as a number":   {240, true, topic("9223372036854775807", "9223372036854775807"), 3650},
		"purged":                   {1, true, topic("-1", "-1"), 0},
		"purged by Kafka Streams":  {240, true, &clusterstate.Topic{Name: "a-repartition"}, 0},
		"raised":                   {240, true, topic(days30, "-1"), 200},
		"raised from six hours":    {6, true, topic(days30, "-1"), 11_900},
		"reached":                  {720, true, topic(days30, "-1"), 0},
		"limited by size":          {240, true, topic(days30, "150000"), 50},
		"a bulk load":              {1, false, topic(days30, "-1"), 2900},
	} {
		shape := logShape{segments: 101, segmentSize: 1000, age: c.hours * time.Hour, trimmed: c.trimmed}
		l := kafkalimits.Inspect(0, []kafkalimits.Log{shape.growth(c.topic)})
		if l.Growth != c.growth {
			t.Errorf("%s: %+v, want a growth of %d", name, l, c.growth)
		}
	}
}

func TestUnreportedTopicDoesNotGrowForAYear(t *testing.T) {
	if log := (logShape{segments: 6, connected: true}).growth(nil); log.Retained != 6 {
		t.Errorf("got %+v", log)
	}
}

func TestInspectionDelay(t *testing.T) {
	for count, seconds := range map[int64]time.Duration{0: 1, 97: 1, 1000: 4, 1_000_000: 15} {
		if got := inspectionDelay(&status.BrokerLimits{Segments: count}); got != seconds*time.Second {
			t.Errorf("%d segments: %s", count, got)
		}
	}
}
