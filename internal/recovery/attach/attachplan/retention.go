package attachplan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// These are the names of the topic settings that decide when Kafka deletes records.
const (
	cleanupPolicy  = "cleanup.policy"
	retentionMs    = "retention.ms"
	retentionBytes = "retention.bytes"
)

// ExceededRetention returns the names of the settings because of which Kafka would delete attached
// records at the given time.
func (t *Topic) ExceededRetention(now time.Time) (keys []string) {
	if !strings.Contains(t.Configs[cleanupPolicy], "delete") {
		return nil
	}
	check := func(key string, exceeds func(p Partition, limit int64) bool) {
		// Kafka refuses a value that is not a number.
		limit, err := strconv.ParseInt(strings.TrimSpace(t.Configs[key]), 10, 64)
		isAffected := func(p Partition) bool { return p.End > p.Start && exceeds(p, limit) }
		if err == nil && limit >= 0 && slices.ContainsFunc(t.Partitions, isAffected) {
			keys = append(keys, key)
		}
	}
	check(retentionBytes, func(p Partition, limit int64) bool {
		return p.ReferencedBytes+p.CopiedBytes-p.FirstSegmentBytes >= limit
	})
	check(retentionMs, func(p Partition, limit int64) bool {
		return p.FirstSegmentTime > 0 && now.UnixMilli()-p.FirstSegmentTime > limit
	})
	return keys
}

// checkRetention repeats the check that a generated plan has passed, because it may be edited.
func (t *Topic) checkRetention(created time.Time) error {
	const accept = `or set "accept_retention" to true`
	if keys := t.ExceededRetention(created); keys != nil {
		return fmt.Errorf(`with %s=%s, Kafka deletes attached records at once; set it to "-1", %s`, keys[0], t.Configs[keys[0]], accept)
	}
	hasSegments := slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.FirstSegmentBytes > 0 })
	for _, key := range []string{cleanupPolicy, retentionMs, retentionBytes} {
		if _, ok := t.Configs[key]; hasSegments && !ok {
			return fmt.Errorf("without %s in configs, the broker's default could delete attached records; add it, %s", key, accept)
		}
	}
	return nil
}
