package clusterstate

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// HasPolicy reports whether the topic's cleanup.policy includes a policy.
func (t Topic) HasPolicy(policy string) bool {
	return strings.Contains(t.Effective["cleanup.policy"], policy)
}

// Number returns a numeric setting, or -1.
func (t Topic) Number(name string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(t.Effective[name]), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// Retention has the limits at which Kafka deletes a topic's records. A negative value is no limit.
type Retention struct {
	Age   time.Duration
	Bytes int64
}

// Retention returns the topic's effective limits.
func (t Topic) Retention() Retention {
	r := Retention{Age: -1, Bytes: -1}
	if !t.HasPolicy("delete") {
		return r
	}
	r.Bytes = t.Number("retention.bytes")
	if ms := t.Number("retention.ms"); ms >= 0 && ms < math.MaxInt64/int64(time.Millisecond) {
		r.Age = time.Duration(ms) * time.Millisecond
	}
	return r
}

// IsRepartition reports whether Kafka Streams purges a topic of this name after each commit. The
// subscription topics belong to foreign-key joins.
func IsRepartition(topic string) bool {
	name := strings.ToLower(topic)
	isSubscription := strings.Contains(name, "-subscription-registration-") ||
		strings.Contains(name, "-subscription-response-")
	return strings.HasSuffix(name, "-repartition") || (isSubscription && strings.HasSuffix(name, "-topic"))
}
