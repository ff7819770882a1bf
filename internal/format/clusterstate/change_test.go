package clusterstate

import (
	"strings"
	"testing"
	"time"
)

func TestUndoFlags(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		retention Retention
		oldest    time.Time
		want      string
	}{
		"unlimited":                {Retention{-1, -1}, time.Time{}, ""},
		"all records are young":    {Retention{7 * day, -1}, now.Add(-day), ""},
		"the first records expire": {Retention{7 * day, -1}, now.Add(-7 * day), " --accept-retention"},
		"their age is unknown":     {Retention{7 * day, -1}, time.Time{}, " --accept-retention"},
		"a limit of the size":      {Retention{-1, 100}, now, " --accept-retention"},
		"all records expire":       {Retention{time.Hour, -1}, now.Add(-day), " --topic-config retention.ms=-1"},
	} {
		change := Change{Topic: "orders", Before: now.Add(-2*time.Hour + 1500*time.Microsecond), Retention: c.retention}
		want := "--cluster 'a b' --topic orders --at 2026-03-01T10:00:00.001Z --rename orders=orders-20260301-1000" + c.want
		if got := change.UndoFlags("a b", c.oldest, now); got != want {
			t.Errorf("%s: got %s", name, got)
		}
	}
	long := Change{Topic: strings.Repeat("x", maxTopicName), Retention: Retention{-1, -1}}
	if _, name, _ := strings.Cut(long.UndoFlags("c", now, now), "="); len(name) != maxTopicName {
		t.Errorf("the new name is %s", name)
	}
}
